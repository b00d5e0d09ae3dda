package replica

import "fmt"

// A Machine may keep its state in a file, which outlives the program. The log must not be applied to that file again after a restart.
// So a replica on disk has a snapshot before it applies its first command, and every later start begins with Machine.Restore,
// unless the Machine is a Keeper.

// saveInitial takes the snapshot of entry 1, which founds the service and has no commands. It returns when that snapshot is durable, or
// the replica has ended.
func (m *machine) saveInitial() error {
	if m.tx.foreign != nil {
		return fmt.Errorf("%v: %w", m.tx.foreign, errForeign)
	}
	d, err := m.capture()
	if err == nil {
		err = m.complete(d, m.write(d))
	}
	if err != nil && (m.sessions.Rules.Min > 0 || m.tx.keeper != nil) { // other programs may predate this snapshot
		return err
	}
	if err != nil { // a Machine in memory needs no snapshot until its log is long
		if m.stopped.Err() == nil {
			m.log.Warn("the first snapshot has failed; if the state machine keeps its state in a file, move that file away before each start", "why", err)
		}
		return nil
	}
	m.snapshot, m.tx.restored = d.info.Index, true
	m.disk.compact(d.info)
	select {
	case <-m.disk.compacted:
	case <-m.stopped.Done():
	}
	return nil
}
