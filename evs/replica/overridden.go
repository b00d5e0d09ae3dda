package replica

import (
	"slices"
	"sync/atomic"

	"stampede/evs"
	"stampede/internal/replication/journal"
)

// overrideMark is whether an override has made this replica the only voter, and the voters have not been set since.
// Nothing else shows that the recovery is unfinished, because the service answers, and other replicas are ready.
type overrideMark struct {
	dir   string // absolute, because the program may change its working directory
	isSet atomic.Bool
}

func (m *overrideMark) load(dir string) {
	m.dir = dir
	m.isSet.Store(journal.IsOverridden(dir))
}

func (m *overrideMark) clear() error {
	if !m.isSet.Load() {
		return nil
	}
	if err := journal.ClearOverridden(m.dir); err != nil {
		return err
	}
	m.isSet.Store(false)
	return nil
}

// isSoleVoter reports whether the replica of s is the only voter.
func isSoleVoter(s *Status) bool { return slices.Equal(s.Voters, []evs.ProcessorID{s.Processor}) }
