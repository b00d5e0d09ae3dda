package sim

import (
	"slices"

	"stampede/internal/protocol/member"
)

// This file has a rule of quality, and the random worlds that test it:
//
//	While each pair of processors has a network that works in both directions, there is no
//	configuration event without a start, a crash or a leave.
//
// So no configuration omits a member that runs. A configuration with the same members as the one before
// is allowed once for each processor that is leaving or has just ended, because an attempt may have counted on it.
// Nothing else is excused. A world that leaves a pair without a network fails, too.

// steadiness observes the rule.
type steadiness struct {
	*scene
	ends []int64       // simulated times (ns) at which processors crashed or left, in ascending order
	used map[*node]int // number of each node's crashes and leaves that have already excused a new configuration, or are too old to do so
}

// steady applies the rule from now until converge.
func steady(w *world) {
	s := &steadiness{scene: &w.scene, used: map[*node]int{}}
	s.onEnd.subscribe(func(*node) { s.ends = append(s.ends, s.Now) })
	s.onEnter.subscribe(func(e entering) { s.checkSteady(e.node, e.change) })
	s.onCommand.subscribe(s.checkPremise)
}

// checkSteady checks the rule when n enters a regular configuration.
func (s *steadiness) checkSteady(n *node, c *member.Change) {
	if s.converged || n.config == nil || n.leaving {
		return
	}
	for _, who := range n.config.Members {
		if o := s.node(who.ID); o.up && o.who == who && !o.leaving && !slices.Contains(c.Members, who) {
			s.failf("steady", "%v enters %s without %v, although each pair has a network that works", n, braces(c.Members), o)
		}
	}
	if !slices.Equal(n.config.Members, c.Members) {
		return
	}
	recent, _ := slices.BinarySearch(s.ends, s.Now-int64(s.aftermath()))
	ends := len(s.ends)
	for _, o := range s.nodes {
		if o.up && o.leaving {
			ends++
		}
	}
	if s.used[n] = max(s.used[n], recent) + 1; s.used[n] > ends {
		s.failf("steady", "%v enters %s again, although no processor has ended and each pair has a network that works", n, braces(c.Members))
	}
}

// checkPremise fails if the rule is to hold, and a pair has no network that works.
func (s *steadiness) checkPremise(*Line) {
	if s.converged {
		return
	}
	for i, a := range s.nodes {
		for _, b := range s.nodes[:i] {
			if !slices.ContainsFunc(s.nets, func(net *network) bool { return net.works(a, b) && net.works(b, a) }) {
				s.failf("premise", "no network works between %v and %v, although the script says steady", a, b)
			}
		}
	}
}

// toleratedLoss is the percentage of datagrams that a network may lose and still work.
const toleratedLoss = 1

// works reports whether the network carries all kinds of datagrams from one processor to another. A limited rate is no fault.
func (n *network) works(from, to *node) bool {
	q := n.qualityOf(from, to)
	return slices.Contains(from.links, n.i) && slices.Contains(to.links, n.i) && n.connects(from, to) &&
		q.Loss+q.Corrupt <= toleratedLoss && q.Longest == 0 && !q.Trains && !q.Unicast && !q.Multicast
}
