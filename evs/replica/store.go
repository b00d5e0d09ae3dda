package replica

import (
	"context"
	"fmt"
	"strings"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// store is the journal of a replica, in a directory or in memory.
type store struct {
	*journal.Journal
	dir, service string
	self         uint32
	suspect      chan struct{} // has a value if the files are to be checked for damage
}

func (s *store) inMemory() bool { return s.dir == "" }

// open opens the journal, and returns its contents.
func (s *store) open(ctx context.Context) (stored replication.Stored, err error) {
	if s.inMemory() {
		s.Journal = journal.InMemory()
	} else {
		s.Journal, stored, err = journal.Open(ctx, s.dir, replication.GroupOf(s.service, s.self))
	}
	return stored, s.explain(err)
}

// explain adds the replica, its directory and the cure to an error of the journal. It returns nil for nil.
func (s *store) explain(err error) error {
	if err == nil {
		return nil
	}
	if !strings.Contains(err.Error(), s.dir) {
		err = fmt.Errorf("%s: %w", s.dir, err)
	}
	return fmt.Errorf("service %s on processor %d: %w", s.service, s.self, journal.WithCure(err))
}
