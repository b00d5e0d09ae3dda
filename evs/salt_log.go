package evs

import (
	"slices"
	"sync"

	"stampede/wire"
)

// loggedConfigurations is the length of a saltLog. With 100 members, it takes 500 KB.
const loggedConfigurations = 256

// saltLog remembers the salts of the last configurations, so that an operator who has the key can open recorded datagrams.
type saltLog struct {
	mu   sync.Mutex
	list []wire.ConfigSalts // oldest first
}

func (l *saltLog) add(id wire.ConfigID, salts []wire.Salt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.list) == loggedConfigurations {
		l.list = slices.Delete(l.list, 0, 1)
	}
	l.list = append(l.list, wire.ConfigSalts{ID: id, Salts: slices.Clone(salts)})
}

// Salts returns the salts of the last configurations, the oldest first, or none if the processor does not encrypt.
// The caller must not change them.
func (x processorInternals) Salts() []wire.ConfigSalts {
	l := &x.p.salts
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}
