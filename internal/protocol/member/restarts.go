package member

import "stampede/wire"

// A processor that returns with a new incarnation may have been only down. Or it has excluded this one, has gone on without
// it, and has restarted afterwards. It remembers nothing, so only this processor can rule that out. It does so if
//
//   - the former life was still in the configuration when it ended,
//   - the new life has had no configuration, and
//   - less than half a failure timeout lies between the end of the one and the return of the other.
//
// A Leave names its sender's configuration. Without a Leave, the first condition follows from the last, because a member must
// miss this processor for a whole timeout before the others go on without it. If a link fails in one direction first, most of
// that time can pass while the member is still heard. It then sends Challenges, so none must have come for a timeout.

// noteInStep notes, when a restart ends the configuration, that the members other than except had begun no change. Several may
// have restarted together, and only the first is heard while the configuration runs.
func (m *Machine) noteInStep(now int64, except *peer) {
	if m.lastMissed > 0 && now-m.lastMissed < m.cfg.FailureTimeout {
		return
	}
	for i, mb := range m.current.session.Members() {
		if p := m.neighbours.find(mb.ID); p != nil && p != except {
			p.lastInStep = m.current.presence.lastShown(i)
		}
	}
}

// noteJoinOfMember notes that a member begins a change. It may have heard of a restart before this processor. But if some member
// is silent, the cause may be a broken link, and then the rest can go on without this processor at once.
func (m *Machine) noteJoinOfMember(now int64, p *peer) {
	if len(m.current.presence.since(now-m.cfg.FailureTimeout/2)) == len(m.current.session.Members()) {
		m.noteInStep(now, p)
	}
}

// noteChallenge notes a Challenge to this processor if it comes from the current configuration. That of a new life names none.
func (m *Machine) noteChallenge(now int64, h *wire.Header) {
	if m.current.hasOthers() && h.Config == m.current.id.Tag() {
		m.lastMissed = now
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
