package member

import (
	"fmt"
	"net/netip"
)

// A processor isolates itself when it can no longer be sure that it delivers the same as the other
// members of its configuration: it leaves the configuration, and forms one of its own. After that
// it joins the others again, like any processor after a partition. For example, 3 holds a forged
// datagram:
//
//	members of     1 and 2        3
//	before         {1, 2, 3}      {1, 2, 3}
//	3 is alone     {1, 2, 3}      {3}
//	afterwards     {1, 2, 3}      {1, 2, 3}, another configuration
//
// The events tell 1 and 2 that 3 has left and joined again, and they tell 3 the same of 1 and 2. If
// applications exchange their state when processors join, they have the same state again after
// that.
//
// Package order notices most of the reasons (order/audit.go and originals.go). Another reason is that this processor
// cannot fetch what the others say they hold of the old configuration. Without that, it cannot
// begin a configuration with them.

// isolation tracks whether this processor must isolate itself.
type isolation struct {
	wanted    bool // whether this processor must form a configuration alone before it rejoins the others
	unfetched int  // failed attempts to form the next configuration in which a datagram of the old one could not be fetched
	survivors int  // number of members of the old configuration that took part in the last of those attempts
}

// checkAlarm reports what the session has noticed, and isolates this processor if it must. from is
// the address of the datagram that has shown it, if one has.
func (m *Machine) checkAlarm(now int64, from netip.AddrPort) {
	if m.current.session == nil {
		return
	}
	a := m.current.session.Alarm()
	if a == nil {
		return
	}
	p := m.neighbours.problemWith(a.Member, a.What)
	if from.IsValid() && from != p.Address {
		p.What += fmt.Sprintf("; a datagram from %v has shown it", from)
	}
	if a.Apart && a.Forged {
		m.isolateAfterForgery(now, p)
		return
	}
	if a.Apart {
		m.isolate(now, p)
		return
	}
	if a.Forged {
		p.What += m.adviceOnForgeries()
	}
	if a.Trains && !m.pathSizes.avoidTrains(now) {
		return // it was reported before
	}
	m.report(p)
	if a.Longest > 0 {
		m.pathSizes.shorten(now, a.Longest)
		m.change(now, sizeChanges)
	}
}

// isolateAfterForgery isolates this processor for a reason that honest members never give.
func (m *Machine) isolateAfterForgery(now int64, why Problem) {
	why.What += ". This processor may differ from the others now, so it leaves the configuration and joins again" + m.adviceOnForgeries()
	m.isolate(now, why)
}

// isolate makes this processor go on alone because it may have diverged.
func (m *Machine) isolate(now int64, why Problem) {
	m.Counters.Aparts++
	m.goAlone(now, why)
}

// goAlone makes this processor leave its configuration and form one alone, and reports why.
func (m *Machine) goAlone(now int64, why Problem) {
	m.report(why)
	m.isolation.wanted = true
	m.current.session.Freeze()
	m.change(now, isolates)
}

// freeze freezes the old configuration, because an attempt to form the next one begins. It
// returns false if this processor must isolate itself first.
func (m *Machine) freeze(now int64) bool {
	m.current.presence.noteAttempt(now)
	if m.current.session != nil {
		m.current.session.Freeze()
		m.checkAlarm(now, netip.AddrPort{})
	}
	return !m.isolation.wanted
}

// noteUnfetched notes that an attempt fails. If two fail because a datagram that a member says it
// holds does not arrive, this processor isolates itself. Loss can cause that as well as a lie.
//
// An attempt counts if nothing was fetched for half of leastPhaseTime. The time limit of this
// processor does not matter: the representative ends the attempt, and may have a shorter one.
//
// The count begins again when a member has dropped out, because that member may be the one that did not answer.
func (m *Machine) noteUnfetched(now int64) {
	if m.phase != recovering || m.current.session == nil || m.current.session.Recovered() || now-m.formation.attempt.fetched < m.leastPhaseTime()/2 {
		return
	}
	survivors := len(m.formation.attempt.survivors)
	if survivors < m.isolation.survivors {
		m.isolation.unfetched = 0
	}
	m.isolation.survivors = survivors
	const enough = 2
	if m.isolation.unfetched++; m.isolation.unfetched == enough {
		m.Counters.Unfetched++
		m.isolate(now, m.neighbours.problemWith(m.cfg.Self.ID, "in two attempts to form a configuration, this processor has requested datagrams "+
			"of the old one, and they did not come. So it goes on alone for a moment, and joins the others again. "+
			"If this recurs, look for loss in the network, and for overloaded hosts"))
	}
}
