package member

import (
	"slices"

	"stampede/wire"
)

// A processor that returns with a new incarnation may have been only down. Or it has excluded this one, has gone on without
// it, and has restarted afterwards. It remembers nothing, so only this processor can rule that out. It does so if
//
//   - the former life was still in the configuration when it ended,
//   - the new life has had no configuration, and
//   - less than half a failure timeout lies between the end of the one and the return of the other.
//
// A Leave names its sender's configuration. Without a Leave, the first condition follows from the last, because a member must
// miss this processor for a whole timeout before it goes on without it.

// noteRestarted notes that a member has restarted, and had begun no change before that.
func (m *Machine) noteRestarted(p *peer) {
	if i, found := slices.BinarySearchFunc(m.current.session.Members(), p.id, compareID); found {
		p.lastInStep = m.current.presence.lastShown(i)
	}
}

// onlyDown returns the members of the attempt that have restarted, and cannot have been in a configuration without this
// processor in between.
func (m *Machine) onlyDown(now int64) (ids []wire.ProcessorID) {
	// After a pause, old datagrams look new. Half of the timeout leaves room for the pauses that are too short to be
	// detected, and for the interval between heartbeats.
	timeout := m.cfg.FailureTimeout
	since := now - timeout/2
	if m.lastPause > 0 {
		since = max(since, m.runningSince+timeout)
	}
	a := &m.formation.attempt
	for i, mb := range a.members {
		if p := m.neighbours.find(mb.ID); p != nil && p.lastInStep != 0 && p.lastInStep >= since && a.old[i] == (wire.ConfigID{}) {
			ids = append(ids, mb.ID)
		}
	}
	return ids
}
