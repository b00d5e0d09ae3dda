package member

import (
	"net/netip"

	"stampede/batch"
	"stampede/wire"
)

// In Recovery, the members that come from the same old configuration fetch from
// each other what one of them lacks (order/recovery.go). A member that has all
// of it says Hold to the representative. When all members have, the
// representative installs the new configuration, and the old one gets its last
// deliveries.
//
// Members that come from different configurations also fetch each other's
// profiles (formation_profile.go) before they say Hold.
//
// Why Hold, and not simply Install: a configuration must not begin at one member
// before all others can end the old one in the same way. If the attempt fails
// after a member has said Hold, that member cannot know whether others have
// installed. So with Hold it takes on an obligation: whatever the next
// configuration is, it delivers the messages of the members of this attempt as
// if they went on with it.
//
// For example, 1 and 2 have said Hold. 1 installs the configuration {1, 2},
// delivers the last messages of both, and crashes before 2 gets the Install. 2
// goes on alone. It must still deliver the last messages of 1, because 1 has
// delivered them in the belief that 2 does.

// beginRecovery begins Recovery with the published result, or gives the attempt up if it is invalid.
func (m *Machine) beginRecovery(now int64) {
	m.change(now, allAnswered)
	if !m.formation.useResult(now) {
		m.Counters.Impossible++
		m.fail(now)
	}
}

// stepRecovery fetches what is missing, and says Hold when nothing is. The representative installs
// the configuration when all hold their unions. stepRecovery returns when the next step is due.
func (m *Machine) stepRecovery(now int64, out *batch.SendBatch) int64 {
	a := &m.formation.attempt
	if a.allHold() {
		m.install(now) // do this before out refers to memory of the old configuration
		if len(a.members) > 1 {
			m.outbox.sendInstall(out, m.formation.attemptAddresses()...)
		}
		return now
	}
	at := min(m.formation.fetch(now, out), m.formation.fetchProfiles(now, out))
	if !a.holdsUnion && (m.current.session == nil || m.current.session.Recovered()) && a.hasProfiles() {
		m.formation.sayHold(now)
		m.checkAlarm(now, netip.AddrPort{}) // The digest must not be sent if it covers a datagram that has changed.
		if m.phase != recovering {
			return now
		}
	}
	if m.formation.hasFailed(now) {
		m.fail(now)
		return now
	}
	if k := a.overruledBy(a.index(m.cfg.Self.ID)); k >= 0 {
		m.isolateAfterForgery(now, m.neighbours.problemWith(a.members[k].ID, otherDatagrams))
		return now
	}
	if m.repeatDue(now, out) {
		switch {
		case a.leads:
			m.formation.sendProposal(out) // it shows that the attempt goes on
		case a.holdsUnion:
			m.formation.sendHold(a.digest, out, m.formation.wayTo(a.representativeAddress))
		default:
			m.formation.requestState(out) // none is missing, but the representative must hear that this processor is there
		}
	}
	if a.allHold() {
		return now // the next step installs
	}
	return min(a.next, at)
}

// handleHold notes that a member holds its union. If the configuration is
// installed already, the member has missed the Install, which is sent again.
// The representative sends a Hold if most others hold something else (formation_divergence.go).
func (m *Machine) handleHold(now int64, from wire.ProcessorID, body []byte, address netip.AddrPort) {
	a := &m.formation.attempt
	var h wire.Hold
	if h.Parse(body) != wire.OK {
		m.Counters.Unexpected++
		return
	}
	i := a.index(from)
	switch {
	case m.phase == recovering && a.leads && h.Proposal == a.id && i >= 0:
		m.Counters.Holds++
		m.formation.noteAlive(now, from)
		if !a.collected.sentHold[i] {
			a.collected.sentHold[i], a.progress = true, now
		}
		if a.old[i] != (wire.ConfigID{}) {
			a.collected.digests[i] = h.Digest
		}
		if k := a.overruledBy(i); k >= 0 {
			m.outbox.queue(reply{kind: wire.KindHold, to: address, digest: a.collected.digests[k]})
		}
	case m.phase == recovering && a.holdsUnion && h.Proposal == a.id && from == a.id.Rep && m.current.session != nil:
		m.Counters.Holds++
		if h.Digest != a.digest {
			m.isolateAfterForgery(now, m.neighbours.problemWith(from, otherDatagrams))
		}
	case m.phase == operating && h.Proposal == m.current.id && m.current.isMember(m.neighbours.find(from)):
		m.Counters.Holds++
		m.outbox.queue(reply{kind: wire.KindInstall, to: address})
	default:
		m.Counters.Stale++
	}
}

// handleInstall installs the configuration, if this processor has said Hold.
func (m *Machine) handleInstall(now int64, from wire.ProcessorID, body []byte) {
	var in wire.Install
	if in.Parse(body) != wire.OK {
		m.Counters.Unexpected++
		return
	}
	a := &m.formation.attempt
	if m.phase != recovering || !a.holdsUnion || a.leads || in.Config != a.id || from != in.Config.Rep {
		m.Counters.Stale++
		return
	}
	m.Counters.Installs++
	m.install(now)
}
