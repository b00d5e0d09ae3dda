package replica

import (
	"errors"
	"fmt"

	"stampede/internal/replication"
)

// resume lets a Keeper continue from its checkpoint, and reports whether it does. Otherwise the Machine is about to
// change in ways that no checkpoint describes, so the directory loses its token.
func (m *machine) resume(stored *replication.Stored) (resumed bool, err error) {
	token, err := m.store.Token()
	if err != nil {
		return false, m.store.explain(err)
	}
	if m.tx.keeper != nil {
		if err := m.origin.lockWithoutViews(m.stopped); err != nil {
			return false, err
		}
		_, last, _ := stored.End()
		why := m.loadCheckpoint(stored, token)
		m.state.Unlock()
		switch {
		case why == nil:
			m.log.Info("the replica continues from its database", "entry", m.sessions.Info().Index)
			return true, nil
		case errors.Is(why, replication.ErrVersion):
			return false, conflict{why}
		case errors.Is(why, errors.ErrUnsupported):
			// The database may be intact. The directory keeps its token, so that a corrected program can use the checkpoint.
			return false, why
		case why != errNoCheckpoint || stored.Snapshot.Index > 0:
			if stored.Snapshot.Index == 0 {
				m.tx.foreign = why
			}
			m.log.Warn("the replica cannot continue from its database, and restores a snapshot", "why", why)
		case last > 1: // only the Keeper can tell whether its database is empty
			m.log.Warn("there is neither a checkpoint nor a snapshot, so the whole log is applied to the database; " +
				"unless that was empty, commands count twice: then move both the database and the directory away, keep them, " +
				"and get the state from other replicas or a backup")
		}
	}
	if token != 0 {
		err = m.store.RevokeToken()
	}
	return false, m.store.explain(err)
}

var (
	errNoCheckpoint = errors.New("the database has no checkpoint")
	errForeign      = conflict{errors.New("the log must be applied from its beginning, but the database is not new: " +
		"move the database away and keep it, or begin a service with its data by replica.NewBackup")}
)

// loadCheckpoint continues from the Keeper's checkpoint, or returns why that is not safe. The caller holds m.state.
func (m *machine) loadCheckpoint(stored *replication.Stored, token uint64) (err error) {
	defer guardMachine().end(&err)
	b, err := m.tx.keeper.Recover()
	if err != nil {
		return fmt.Errorf("the state machine cannot recover its state: %w", err)
	}
	c, sessions, err := replication.ReadCheckpoint(b)
	switch {
	case len(b) == 0:
		return errNoCheckpoint
	case err != nil:
		return err
	case stored.Snapshot.Index == 0:
		return errors.New("the directory is new, or has no snapshot")
	case token == 0:
		return errors.New("the last run ended during Restore, after a failure of the machine or " +
			"a difference between replicas, or was that of a program without checkpoints")
	case c.Token != token:
		return errors.New("the database belongs to another directory, or is from before the last Restore")
	case c.Lineage != stored.Lineage:
		return errors.New("the database belongs to another history of the service")
	}
	if err := m.sessions.Resume(sessions, stored); err != nil {
		return err
	}
	index := m.sessions.Info().Index
	m.tx.token, m.tx.checkpointBytes = token, len(b)
	m.tx.after.Store(index)

	// A restart must neither bring the next snapshot forward, nor postpone it.
	m.snapshot = stored.Snapshot.Index
	m.saved.Store(stored.Snapshot.Bytes)
	m.next = min(c.Planned, m.minLogBytes()*3/2)
	if m.logged.Store(c.Logged); c.Snapshot > m.snapshot { // the last one was interrupted
		m.logged.Add(m.next)
	}
	return nil
}
