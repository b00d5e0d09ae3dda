package replica

// A Machine may keep its state in a file, which outlives the program. The log must not be applied to that file again after a restart.
// So a replica on disk has a snapshot before it applies its first command, and every later start begins with Machine.Restore.

// saveInitial takes the snapshot of entry 1, which founds the service and has no commands. It returns when that snapshot is durable, or
// the replica has ended.
func (m *machine) saveInitial() {
	r := m.r
	sessions, snapshot, err := m.capture()
	info := m.sessions.Info()
	if err == nil {
		info, err = m.complete(m.write(info, sessions, snapshot))
	}
	if err != nil { // a Machine in memory needs no snapshot until its log is long
		if r.stopped.Err() == nil {
			r.log.Warn("the first snapshot has failed; if the machine keeps its state in a file, remove that file before each start", "why", err)
		}
		return
	}
	r.mu.Lock()
	r.disk.compact = info
	rouse(r.disk.wake)
	r.mu.Unlock()
	select {
	case <-r.disk.compacted:
	case <-r.stopped.Done():
	}
}
