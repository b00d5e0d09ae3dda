package replica

import (
	"context"

	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// openOlder checks and opens the entries that the machine lacks at the start, and that stay on disk.
func (m *machine) openOlder(ctx context.Context, stored *replication.Stored) (older *journal.Entries, err error) {
	applied := m.sessions.Info().Index
	if err = m.store.CheckEntries(ctx, applied); err == nil {
		older, err = m.store.OpenEntries(applied, stored.LogStart())
	}
	return older, m.store.explain(err)
}

// applyOlder checks the state, applies the entries of openOlder, and closes them.
// The protocol hands out only those that follow.
func (m *machine) applyOlder(older *journal.Entries) error {
	defer older.Close()
	defer m.enter(noTask)
	if err := m.checkAtStart(); err != nil {
		return err
	}
	entries, err := older.Next()
	if entries == nil && m.integrity.verifier == nil { // After a check, the protocol waits for the report below.
		return m.store.explain(err)
	}
	for ; entries != nil && !m.stop.Load() && m.stopped.Err() == nil; entries, err = older.Next() {
		if err := m.run(entries); err != nil {
			return err
		}
	}
	if err != nil {
		return m.store.explain(err)
	}
	return m.do(&work{})
}
