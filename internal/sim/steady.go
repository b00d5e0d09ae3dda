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

// steadiness is what the rule needs to know.
type steadiness struct {
	ends []int64       // simulated times (ns) at which processors crashed or left, in ascending order
	used map[*node]int // number of each node's crashes and leaves that have already excused a new configuration, or are too old to do so
}

// steady applies the rule from now until converge.
func steady(w *world) { w.steady = &steadiness{used: map[*node]int{}} }

// noteEnd notes that a life ends.
func (w *world) noteEnd() {
	if w.steady != nil {
		w.steady.ends = append(w.steady.ends, w.Now)
	}
}

// checkSteady checks the rule when n enters a regular configuration.
func (w *world) checkSteady(n *node, c *member.Change) {
	s := w.steady
	if s == nil || n.config == nil || n.leaving {
		return
	}
	for _, who := range n.config.Members {
		if o := w.node(who.ID); o.up && o.who == who && !o.leaving && !slices.Contains(c.Members, who) {
			w.failf("steady", "%v enters %s without %v, although each pair has a network that works", n, braces(c.Members), o)
		}
	}
	if !slices.Equal(n.config.Members, c.Members) {
		return
	}
	recent, _ := slices.BinarySearch(s.ends, w.Now-int64(w.aftermath()))
	ends := len(s.ends)
	for _, o := range w.nodes {
		if o.up && o.leaving {
			ends++
		}
	}
	if s.used[n] = max(s.used[n], recent) + 1; s.used[n] > ends {
		w.failf("steady", "%v enters %s again, although no processor has ended and each pair has a network that works", n, braces(c.Members))
	}
}

// checkPremise fails if the rule is to hold, and a pair has no network that works.
func (w *world) checkPremise() {
	if w.steady == nil {
		return
	}
	for i, a := range w.nodes {
		for _, b := range w.nodes[:i] {
			if !slices.ContainsFunc(w.nets, func(net *network) bool { return net.works(a, b) && net.works(b, a) }) {
				w.failf("premise", "no network works between %v and %v, although the script says steady", a, b)
			}
		}
	}
}

// toleratedLoss is the percentage of datagrams that a network may lose and still work.
const toleratedLoss = 1

// works reports whether the network carries all kinds of datagrams from one processor to another.
func (n *network) works(from, to *node) bool {
	q := n.qualityOf(from, to)
	return slices.Contains(from.links, n.i) && slices.Contains(to.links, n.i) && n.connects(from, to) &&
		q.Loss+q.Corrupt <= toleratedLoss && q.Longest == 0 && q.Rate == 0 && !q.Trains && !q.Unicast && !q.Multicast
}
