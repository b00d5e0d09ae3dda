package quorum

import "slices"

// The tie breaker is the host whose half of the votes is quorate. It can move, because each configuration with a
// majority chooses it anew. Two halves still cannot both win:
//
//   - A half wins only if all its members with votes name the same tie breaker.
//   - Each half has a member with votes in common with the last majority that has chosen one.
//   - That member names the majority's choice, or none: if it has restarted since, or has left before it could count.
//
// If the tie breaker were always host 1, four hosts would lose their quorum when host 1 is stopped and another then fails.
//
// An odd number of votes has no tie. For 2 of 5 to win safely, a majority of 3 would have to give up, which older daemons
// would not do.

// TieRule says which host a majority chooses as the tie breaker. At most one field is set.
type TieRule struct {
	Lowest, Highest bool   // the member with the lowest, or the highest, ID
	Host            uint32 // this host, whether or not it is a member
}

func (t TieRule) choose(members []uint32) uint32 {
	switch {
	case members == nil:
	case t.Lowest:
		return members[0]
	case t.Highest:
		return members[len(members)-1]
	}
	return t.Host
}

// nominate sets this host's candidate for a configuration that is about to begin.
func (m *Machine) nominate(members []uint32) {
	if m.members != nil && !m.Decided() && m.own.Candidate != m.own.TieBreaker {
		m.own.set(tieUnknown, true) // other members may have counted the last configuration, and chosen the candidate
	}
	m.own.Candidate = m.settings.Tie.choose(members)
}

// chooseTieBreaker is called in a configuration with a majority.
func (m *Machine) chooseTieBreaker() {
	m.own.TieBreaker = m.own.Candidate
	m.own.set(tieUnknown, m.any(func(r Report) bool { return r.Candidate != m.own.Candidate }))
}

// agreeOnTieBreaker reports whether the members with votes name the same tie breaker as this host, which may be none.
func (m *Machine) agreeOnTieBreaker() bool {
	return !m.own.Has(tieUnknown) &&
		m.all(func(r Report) bool { return r.Votes == 0 || r.TieBreaker == m.own.TieBreaker && !r.Has(tieUnknown) })
}

// winsTie reports whether half of the votes are quorate here. As in Corosync, they are not if as many hosts have just
// left as votes are needed, which takes hosts without votes.
func (m *Machine) winsTie(needed uint32) bool {
	return m.settings.BreakTies && m.hasTieBreaker() && m.shrunk < int(needed)
}

func (m *Machine) hasTieBreaker() bool {
	return m.agreeOnTieBreaker() && slices.Contains(m.members, m.own.TieBreaker)
}
