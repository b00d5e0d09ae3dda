package quorum

import "slices"

// Hosts reload their settings one after the other, and a partition can come between. So what makes the quorum harder to
// get takes effect at once, and what makes it easier waits:
//
//   - More expected votes count at once. If no other part can be quorate, they become a Revision, which also raises
//     the number of each host that has not reloaded, when it is or becomes a member.
//   - Fewer expected votes count when all members have reloaded. If the configuration changes before that, as it does
//     when the reload removes hosts that run, they count when the absent hosts cannot be quorate, or at the next
//     reload.
//   - Added votes count when the absent hosts cannot be quorate. They outlast the configuration when all members expect
//     them, and each host from which the reload takes votes has given these up. Until then, the cluster has more votes
//     than any file expects.

// reload is the progress of the last reload.
type reload struct {
	active bool // whether the expected votes follow the settings, as far as the rules above allow
	done   bool // whether the rules have allowed it at the last count

	// unpublished is true until the expected votes of the settings have become a Revision.
	unpublished bool

	// holds is true while added votes count at most in the present configuration. The next three fields then have the
	// numbers before the reload.
	holds                        bool
	votes, deviceVotes, expected uint32
	// lowered has the hosts from which the same reload takes votes, and which have not reported that yet.
	lowered []uint32

	// unrivalled is true if a count of the present configuration has shown that the absent hosts cannot be quorate.
	unrivalled bool
	// overtaken is true if this host has lost the quorum because another member has reloaded first.
	overtaken bool
}

// Configure replaces the settings, and what SetExpected and SetVotes have changed.
func (m *Machine) Configure(s Settings) {
	l := &m.reload
	quorate := m.result.Quorate || l.overtaken // or the order of the reloads could start a wait for all
	m.announce(quorate)
	m.own.set(WaitsForAll, s.WaitForAll && !quorate)
	if s.Tie != m.settings.Tie {
		m.own.set(tieUnknown, true)
		m.own.Candidate = s.Tie.choose(m.members)
	}
	if !l.holds {
		l.votes, l.deviceVotes, l.expected, l.lowered = m.own.Votes, m.deviceVotes, m.own.Expected, nil
		if l.expected == s.Expected { // a member that has reloaded first may have raised it
			l.expected = min(l.expected, m.settings.Expected)
		}
	}
	l.votes, l.deviceVotes = min(l.votes, s.Votes), min(l.deviceVotes, s.DeviceVotes)
	l.holds = l.votes < s.Votes || l.deviceVotes < s.DeviceVotes
	if l.holds {
		for id, votes := range s.HostVotes {
			if votes < m.settings.HostVotes[id] && !slices.Contains(l.lowered, id) {
				l.lowered = append(l.lowered, id)
			}
		}
	}
	l.active, l.unpublished, l.done, l.overtaken = true, true, false, false
	m.settings, m.own.Votes, m.deviceVotes = s, l.votes, l.deviceVotes
	m.own.Expected, m.own.Configured, m.own.Version = max(m.own.Expected, s.Expected), s.Expected, s.Version
	m.own.set(expectedLowered|reloadInterrupted, false)
	m.count()
}

// HoldsBack reports whether the numbers of a reload do not count yet, because the absent hosts could be quorate.
func (m *Machine) HoldsBack() bool {
	l := &m.reload
	return !l.unrivalled && (l.holds || m.own.Has(reloadInterrupted) && m.own.Expected > m.settings.Expected)
}

// interruptReload is called when a configuration ends.
func (m *Machine) interruptReload() {
	l := &m.reload
	m.leastNeeded = m.result.Needed
	l.active = l.active && !l.done
	l.unrivalled, l.overtaken = false, false
	m.own.set(reloadInterrupted, l.active)
	if l.unpublished = l.holds; l.holds {
		m.own.Votes, m.deviceVotes = l.votes, l.deviceVotes
	}
}

// overrideReload is called for a command of an operator, who knows whether the absent hosts run.
func (m *Machine) overrideReload() {
	if m.reload.holds {
		m.own.Votes, m.deviceVotes = m.settings.Votes, m.settings.DeviceVotes
	}
	m.reload, m.leastNeeded = reload{}, 0
	m.own.set(reloadInterrupted, false)
}

// checkRivals notes if the absent hosts cannot be quorate.
func (m *Machine) checkRivals() {
	l, t := &m.reload, m.tally()
	if l.holds {
		t.Highest = l.expected
	}
	l.unrivalled = l.unrivalled || 2*t.Votes > t.Highest ||
		2*t.Votes == t.Highest && (m.hasTieBreaker() || m.own.TieBreaker == 0 && m.agreeOnTieBreaker())
}

// continueReload lets the numbers of a reload take effect, as far as the members' reports allow.
func (m *Machine) continueReload() {
	l, s := &m.reload, &m.settings
	m.checkRivals()
	m.takeRevision()
	if l.unpublished && l.unrivalled {
		if l.unpublished = false; m.own.Revised != s.Expected {
			m.own.Revision, m.own.Revised = m.own.Revision+1, s.Expected
		}
	}
	l.lowered = slices.DeleteFunc(l.lowered, func(id uint32) bool {
		r, _ := m.Report(id)
		votes, isListed := s.HostVotes[id]
		return !isListed || slices.Contains(m.members, id) && r.Votes <= votes && r.Configured == s.Expected
	})
	if l.holds && (l.unrivalled || s.TwoNode && !m.outgrown) {
		m.own.Votes, m.deviceVotes, m.own.Expected = s.Votes, s.DeviceVotes, max(m.own.Expected, s.Expected)
		expectsFewer := func(r Report) bool { return min(r.Expected, r.Revised) < s.Expected }
		l.holds = l.unrivalled && (len(l.lowered) > 0 || m.any(expectsFewer))
	}
	l.done = l.active && m.all(func(r Report) bool {
		return r.Configured <= s.Expected && (l.unrivalled || !r.Has(reloadInterrupted))
	})
	if l.done {
		m.own.Expected, m.leastNeeded, m.outgrown = s.Expected, 0, false
		m.own.set(reloadInterrupted, false)
		m.checkRivals()
	}
}

// takeRevision raises the expected votes if a member knows of a reload that this host has missed.
func (m *Machine) takeRevision() {
	latest := m.own
	for _, id := range m.members {
		r := m.reports[id]
		concurrent := r.Revision == latest.Revision && r.Revision > 0
		if r.Revision > latest.Revision || concurrent && r.Revised > latest.Revised {
			latest = r
		}
	}
	n := min(latest.Revised, latest.Expected)
	if latest != m.own && n > m.own.Configured && !m.own.Has(expectedLowered) {
		m.own.Expected, m.outgrown = max(m.own.Expected, n), true
	}
	m.own.Revision, m.own.Revised = latest.Revision, latest.Revised
}
