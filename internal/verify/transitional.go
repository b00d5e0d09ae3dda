package verify

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"stampede/internal/verify/trace"
)

// tail is the sequence of agreed and safe messages that the processors of one transition
// delivered after the transitional event. In this trace, processors 2 and 3 have the tail
// 2.1 3.1, and processor 1 has an empty one:
//
//	1: +5.1{1,2,3} 3.1A 2.1A ~6.1{1} +6.1{1}
//	2: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3}
//	3: +5.1{1,2,3} !1A ~6.2{2,3} 2.1A 3.1A +6.2{2,3}
//
// It is also an example of the exception to the agreed order: processor 1 was the only one
// that knew the order 3.1 2.1. When it was cut off, the others delivered both messages by
// sender. Such messages are the unplaced ones of a tail.
type tail struct {
	*transition
	stay     *stay // stay of a processor that reached the next configuration, or else of the one that delivered the most
	survivor *stay // stay of a processor that went on to the next regular configuration; nil if none did
	before   int32 // number of agreed and safe messages that each processor of this transition delivered in the regular configuration before it
	messages []int32
	unplaced int // index from which on the messages may have lost their place in the agreed order; see findUnplaced
}

// findTails finds the tails of the configuration, and reports whether all who made
// a transition together delivered the same.
func (c *Checker) findTails() bool {
	o, same := &c.order, true
	for _, t := range o.config.out {
		if len(t.stays) == 0 {
			continue
		}
		tail := c.newTail(t)
		for _, s := range t.stays {
			if s != tail.stay {
				same = c.checkAtomicity(tail.stay, s) && c.checkSameTail(&tail, s) && same
			}
		}
		o.tails = append(o.tails, tail)
	}
	return same
}

// newTail returns the tail of a stay that went on to the next configuration. If
// all failed, it takes the one that delivered most.
func (c *Checker) newTail(tr *transition) tail {
	t := tail{transition: tr}
	for _, s := range tr.stays {
		messages := slices.Collect(c.ordered(s.transitional()))
		if t.stay == nil || s.next != nil || len(messages) > len(t.messages) {
			t.stay, t.before, t.messages = s, s.ordered, messages
		}
		if s.next != nil {
			t.survivor = s
			break
		}
	}
	t.unplaced = c.findUnplaced(t.messages)
	return t
}

// findUnplaced returns the index where the longest end of messages begins that can have
// lost its place in the order: the messages ascend by sender and number. A trace does not
// tell whether they really lost it. Everything up to the last safe message of the regular
// configuration has its place, because all members knew it.
func (c *Checker) findUnplaced(messages []int32) int {
	at := len(messages)
	for ; at > 0; at-- {
		m := messages[at-1]
		if rank := int(c.messages[m].rank); rank > 0 && rank <= c.order.safe {
			break
		}
		if at < len(messages) && !c.ascends(m, messages[at]) {
			break
		}
	}
	return at
}

// ascends reports whether m comes before n by sender and number.
func (c *Checker) ascends(m, n int32) bool {
	if c.messages[m].life == c.messages[n].life {
		return c.messages[m].number < c.messages[n].number
	}
	return c.sender(m).who.ID < c.sender(n).who.ID
}

// checkAtomicity compares two stays that made the same transition. They deliver
// the same messages before the transitional event, and if both went on, also
// after it.
func (c *Checker) checkAtomicity(a, b *stay) bool {
	return c.checkSameSet(a, b, a.regular(), b.regular(), "before") &&
		(a.next == nil || b.next == nil || c.checkSameSet(a, b, a.transitional(), b.transitional(), "after"))
}

func (c *Checker) checkSameSet(a, b *stay, ofA, ofB iter.Seq[int32], when string) bool {
	set, more := c.newSet(), 0
	for m := range ofA {
		c.messages[m].mark = set
		more++
	}
	for m := range ofB {
		if c.messages[m].mark != set {
			c.reportMissing(b, a, m, when)
			return false
		}
		more--
	}
	return more == 0 || c.checkSameSet(b, a, ofB, ofA, when) // which finds what b lacks
}

func (c *Checker) reportMissing(has, lacks *stay, m int32, when string) {
	c.violate(Atomicity, "%v delivers %v %s the transitional event, but %v does not, and both make the same transition",
		has.life.who, c.name(m), when, lacks.life.who).delivers(has, m).delivers(lacks, m).transits(has).transits(lacks)
}

// checkSameTail checks that a stay delivered the messages of the tail in the same
// order, as far as it came.
func (c *Checker) checkSameTail(t *tail, s *stay) bool {
	at := 0
	for m := range c.ordered(s.transitional()) {
		if at == len(t.messages) {
			c.reportMissing(s, t.stay, m, "after")
			return false
		}
		if m != t.messages[at] {
			c.reportDifference(s, m, t.stay, t.messages[at])
			return false
		}
		at++
	}
	return true
}

// graph is a directed graph of messages: an edge leads from a message to one that
// is delivered after it.
type graph struct {
	nodes []node
	edges []edge
}

type node struct {
	message int32
	out     int32 // index of the first edge that leaves the graph node, or none
	in      int32 // number of edges into the graph node from nodes that the topological sort has not removed yet
	reason  int32 // index of an edge into the graph node from a node that the topological sort could not remove; used to trace a cycle
}

type edge struct {
	from, to, next int32
	stay           *stay // stay of the processor that delivered the edge's two messages in this order
}

// checkOrder checks that the order of the regular configuration and the tails fit into one
// order: the graph that has an edge from each message to the next one has no cycle. If one
// tail is a b, another b c and a third c a, no two of them contradict each other, but all
// three do. The graph has no edge between unplaced messages of different senders, because
// their order can differ.
func (c *Checker) checkOrder() {
	o, g := &c.order, &c.order.graph
	g.nodes, g.edges = g.nodes[:0], g.edges[:0]
	start, set := int32(len(o.regular)), c.newSet() // all agree about regular[:start]
	for i := range o.tails {
		start = min(start, o.tails[i].before)
		for _, m := range o.tails[i].messages {
			g.add(m, &c.messages[m], set)
		}
	}
	if len(g.nodes) == 0 {
		return
	}
	last := none
	for _, m := range o.regular[start:] {
		g.add(m, &c.messages[m], set)
		last = g.link(last, c.messages[m].node, o.longest)
	}
	for i := range o.tails {
		t, last := &o.tails[i], none
		if t.before > start {
			last = c.messages[o.regular[t.before-1]].node
		}
		for _, m := range t.messages[:t.unplaced] {
			last = g.link(last, c.messages[m].node, t.stay)
		}
		prev, sender := last, none
		for _, m := range t.messages[t.unplaced:] {
			if c.messages[m].life != sender {
				prev, sender = last, c.messages[m].life
			}
			prev = g.link(prev, c.messages[m].node, t.stay)
		}
	}
	if cycle := g.findCycle(); cycle != nil {
		c.reportCycle(cycle)
	}
}

// add adds a node for a message unless it has one.
func (g *graph) add(i int32, m *message, set int32) {
	if m.mark != set {
		m.mark, m.node = set, int32(len(g.nodes))
		g.nodes = append(g.nodes, node{message: i, out: none})
	}
}

// link adds an edge unless from is none, and returns to.
func (g *graph) link(from, to int32, s *stay) int32 {
	if from != none {
		g.edges = append(g.edges, edge{from, to, g.nodes[from].out, s})
		g.nodes[from].out = int32(len(g.edges) - 1)
		g.nodes[to].in++
	}
	return to
}

// findCycle returns the edges of a cycle, or nil. It removes nodes without
// incoming edges as long as there are any (Kahn's algorithm). Each node that is
// left has an edge from another one that is left, so going backwards ends in a
// cycle.
func (g *graph) findCycle() (cycle []edge) {
	var removed []int32
	for i := range g.nodes {
		if g.nodes[i].in == 0 {
			removed = append(removed, int32(i))
		}
	}
	for i := 0; i < len(removed); i++ {
		for e := g.nodes[removed[i]].out; e != none; e = g.edges[e].next {
			to := g.edges[e].to
			if g.nodes[to].in--; g.nodes[to].in == 0 {
				removed = append(removed, to)
			}
		}
	}
	if len(removed) == len(g.nodes) {
		return nil
	}
	at := none
	for i, e := range g.edges {
		if g.nodes[e.from].in > 0 && g.nodes[e.to].in > 0 {
			g.nodes[e.to].reason, at = int32(i), e.to
		}
	}
	for range g.nodes {
		at = g.edges[g.nodes[at].reason].from
	}
	for first := at; len(cycle) == 0 || at != first; {
		e := g.edges[g.nodes[at].reason]
		cycle = append(cycle, e)
		at = e.from
	}
	slices.Reverse(cycle)
	return cycle
}

// reportCycle reports the edges of a cycle. Consecutive ones of the same stay
// become one.
func (c *Checker) reportCycle(cycle []edge) {
	var merged []edge
	for _, e := range cycle {
		if n := len(merged); n > 0 && merged[n-1].stay == e.stay {
			merged[n-1].to = e.to
		} else {
			merged = append(merged, e)
		}
	}
	if n := len(merged); n > 1 && merged[0].stay == merged[n-1].stay {
		merged[0].from = merged[n-1].from
		merged = merged[:n-1]
	}
	message := func(node int32) int32 { return c.order.graph.nodes[node].message }
	var text []string
	for _, e := range merged {
		text = append(text, fmt.Sprintf("%v delivers %v before %v", e.stay.life.who, c.name(message(e.from)), c.name(message(e.to))))
	}
	f := c.violate(Agreed, "%s", strings.Join(text, ", "))
	for _, e := range merged {
		f = f.delivers(e.stay, message(e.from)).delivers(e.stay, message(e.to))
	}
}

// tailSet is a tail as a set: the marks of messages and processors tell what is in
// it until the next tailSet is made.
type tailSet struct {
	*tail
	companions       int32 // id of the temporary set that holds the members of the transitional configuration
	placed, unplaced int32 // ids of the temporary sets of the messages that kept their place in the order, and that may have lost it
}

func (c *Checker) newTailSet(t *tail) tailSet {
	s := tailSet{t, c.newSet(), c.newSet(), c.newSet()}
	for _, id := range t.members {
		c.processor(id).mark = s.companions
	}
	for i, m := range t.messages {
		if c.messages[m].mark = s.placed; i >= t.unplaced {
			c.messages[m].mark = s.unplaced
		}
	}
	return s
}

// has reports whether those who made the transition delivered the message.
func (s *tailSet) has(m *message) bool {
	return m.mark == s.placed || m.mark == s.unplaced || m.rank > 0 && m.rank <= s.before
}

// checkGaps compares each tail with the order of the regular configuration and
// with all other tails, and finds what one of them leaves out.
func (c *Checker) checkGaps() {
	o := &c.order
	if !slices.ContainsFunc(o.tails, func(t tail) bool { return len(t.messages) > 0 }) {
		return
	}
	for i := range o.tails {
		c.checkRegularGaps(&o.tails[i])
	}
	for i := range o.tails {
		s := c.newTailSet(&o.tails[i])
		c.findGap(&s, o.longest, o.regular[s.before:], none)
		for j := range o.tails {
			if i != j {
				c.checkTailGaps(&s, &o.tails[j])
				c.checkSafeTail(&s, &o.tails[j])
			}
		}
	}
}

// checkRegularGaps finds what the order of the regular configuration leaves out.
// All senders are members there, so nothing can be missing that has a place in the
// tail before one of the messages of this order.
func (c *Checker) checkRegularGaps(t *tail) {
	missing := none
	for i, m := range t.messages {
		if c.messages[m].rank == 0 {
			if missing == none && i < t.unplaced {
				missing = m
			}
		} else if missing != none && !delivers(c.order.longest, missing) { // else checkOrder has reported it
			c.reportGap(c.order.longest, missing, m, t.stay)
			return
		}
	}
}

// checkTailGaps finds what s leaves out of tail t although it has a later message
// of t. Two messages that both lost their place in t are not compared.
func (c *Checker) checkTailGaps(s *tailSet, t *tail) {
	later := none
	for _, m := range t.messages[t.unplaced:] {
		later = c.strongest(s, later, m)
	}
	if later = c.findGap(s, t.stay, t.messages[:t.unplaced], later); later != none {
		c.findGap(s, t.stay, c.order.regular[min(t.before, s.before):t.before], later)
	}
}

// findGap goes backwards through list, messages in the order in which another stay
// delivered them. It looks for one that s must deliver and does not: s delivers a later
// message of this order, and the sender came along with s. If list is a b c and s delivers
// a c, b is such a gap.
//
// The argument later is a message of s that follows after all of list, or none. findGap
// returns the same for what is before list, or none if it found a gap.
func (c *Checker) findGap(s *tailSet, other *stay, list []int32, later int32) int32 {
	for _, m := range slices.Backward(list) {
		if later != none && c.mustDeliver(s, m, later) {
			c.reportGap(s.stay, m, later, other)
			return none
		}
		later = c.strongest(s, later, m)
	}
	return later
}

// strongest returns m if s has it and it proves more than later: a message with a
// place in the order proves more than one without.
func (c *Checker) strongest(s *tailSet, later, m int32) int32 {
	if s.has(&c.messages[m]) && (later == none || c.messages[later].mark == s.unplaced) {
		return m
	}
	return later
}

// mustDeliver reports whether s lacks m and must have it, because it has later and
// the sender of m came along. A life that failed among the messages without a
// place, which it delivers by sender, can have failed before it came to m.
func (c *Checker) mustDeliver(s *tailSet, m, later int32) bool {
	if s.has(&c.messages[m]) || c.sender(m).processor.mark != s.companions {
		return false
	}
	return s.survivor != nil || c.messages[later].mark != s.unplaced || !c.ascends(s.messages[len(s.messages)-1], m)
}

func (c *Checker) reportGap(lacks *stay, m, later int32, other *stay) {
	c.violate(NoGap, "%v delivers %v, but not %v, which %v delivers before it and whose sender is in the configuration",
		lacks.life.who, c.name(later), c.name(m), other.life.who).delivers(lacks, later).transits(lacks).delivers(other, m).delivers(other, later)
}

// checkSafe checks the safe messages that were delivered in the regular
// configuration.
func (c *Checker) checkSafe() {
	o := &c.order
	for i := range o.tails {
		t := &o.tails[i]
		if t.survivor == nil || int(t.before) >= o.safe {
			continue
		}
		s := c.newTailSet(t)
		for _, m := range o.regular[t.before:o.safe] {
			if msg := &c.messages[m]; msg.guarantee == trace.Safe && !s.has(msg) {
				c.reportUnsafe(t.survivor, m, o.longest)
				break
			}
		}
	}
	for _, s := range o.config.stays {
		if s.transition == nil && (s.next != nil || s.life.running) {
			c.checkSafeStay(s)
		}
	}
	if o.safe == 0 {
		return
	}
	for _, id := range o.config.members {
		if p := c.processor(id); c.stayOf[stayKey{p, o.config}] == nil && !c.canHaveEntered(p, o.config) {
			m := o.regular[o.safe-1]
			c.violate(SafeEntered, "%v delivers safe %v in configuration %v, which its member %d never entered",
				o.longest.life.who, c.name(m), o.config.id, id).delivers(o.longest, m).enters(o.longest)
		}
	}
}

// checkSafeStay checks that a life that stayed in the configuration delivers the
// safe messages of the others.
func (c *Checker) checkSafeStay(s *stay) {
	o := &c.order
	if int(s.ordered) < o.safe {
		c.reportUnsafe(s, o.regular[o.safe-1], o.longest)
		return
	}
	for i := range o.tails {
		t := &o.tails[i]
		if !contains(t.members, s.life.who.ID) {
			continue
		}
		for _, m := range t.messages {
			if msg := &c.messages[m]; msg.guarantee == trace.Safe && (msg.rank == 0 || msg.rank > s.ordered) {
				c.reportUnsafe(s, m, t.stay)
				return
			}
		}
	}
}

// checkSafeTail finds safe messages of t that a member of its transitional
// configuration does not deliver, though it survived by the transition of s.
func (c *Checker) checkSafeTail(s *tailSet, t *tail) {
	if s.survivor == nil {
		return
	}
	for _, m := range t.messages {
		if msg := &c.messages[m]; msg.guarantee != trace.Safe || s.has(msg) {
			continue
		}
		for _, stay := range s.stays {
			if stay.next != nil && contains(t.members, stay.life.who.ID) {
				c.reportUnsafe(stay, m, t.stay)
				return
			}
		}
	}
}

func (c *Checker) reportUnsafe(lacks *stay, m int32, other *stay) {
	c.violate(Safe, "%v delivers safe %v in a configuration with member %v, which does not fail and does not deliver it",
		other.life.who, c.name(m), lacks.life.who).delivers(other, m).transits(other).enters(lacks).transits(lacks)
}
