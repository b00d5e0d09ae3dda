package sim

import (
	"slices"
	"time"

	"stampede/wire"
)

// Fenced processors behave as a daemon does in place of Corosync, with one vote for each processor of the script. This
// file has their rule of safety:
//
//	When all members of a majority have entered a configuration without a fenced processor, that one stays in an
//	older configuration of a majority for at most 1.6 failure timeouts and a join interval.
//
// The time begins anew when the processor resumes, and while it is starved or its application holds it up. It also does
// when the network brings a datagram that the majority had sent before it went on, because nobody can tell its age.

// isMajority reports whether so many processors are more than half of all.
func (s *scene) isMajority(processors int) bool { return 2*processors > len(s.nodes) }

// overlap observes the rule.
type overlap struct {
	*scene
	entered    map[wire.ConfigID]int   // number of members that have entered each configuration
	begun      map[wire.ConfigID]int64 // time (ns) at which the first member entered each configuration
	exclusions []exclusion             // by node
}

// exclusion is a configuration in which a majority has gone on without a processor.
type exclusion struct {
	config  wire.ConfigID
	members []wire.Member
	since   int64 // time (ns) from which the processor's delay counts
}

func observeOverlap(s *scene) {
	o := &overlap{scene: s, entered: map[wire.ConfigID]int{}, begun: map[wire.ConfigID]int64{}, exclusions: make([]exclusion, len(s.nodes))}
	s.onStart.subscribe(func(n *node) { o.exclusions[n.i] = exclusion{} })
	s.onResume.subscribe(func(n *node) { o.exclusions[n.i].since = s.Now })
	s.onEnter.subscribe(o.noteEntered)
	s.onReceive.subscribe(o.noteDelayed)
	s.onPass.subscribe(func(p passing) { o.check(p.node) })
}

// overlaps reports whether a processor is in a majority that is older than the one that has excluded it.
func (o *overlap) overlaps(n *node) bool {
	if !n.up || n.config == nil || !o.isMajority(len(n.config.Members)) {
		return false
	}
	// The ids alone are not enough: they can fall when all members of the other configuration have restarted.
	own, other := n.config.ID, o.exclusions[n.i].config
	return own.Compare(other) < 0 && o.begun[own] <= o.begun[other]
}

func (o *overlap) noteEntered(e entering) {
	c := e.change
	if o.entered[c.ID] == 0 {
		o.begun[c.ID] = o.Now
	}
	o.entered[c.ID]++
	if o.entered[c.ID] < len(c.Members) || !o.isMajority(len(c.Members)) {
		return
	}
	for _, n := range o.nodes {
		if !slices.Contains(c.Members, n.who) && !o.overlaps(n) {
			o.exclusions[n.i] = exclusion{config: c.ID, members: c.Members, since: o.Now}
		}
	}
}

// noteDelayed notes a datagram of the receiver's configuration from a processor that has left that one.
func (o *overlap) noteDelayed(r receipt) {
	if !r.to.set.Fenced || r.verdict != wire.OK || !o.overlaps(r.to) {
		return
	}
	x := &o.exclusions[r.to.i]
	var h wire.Header
	wire.ReadHeader(r.clear, &h)
	isSender := func(who wire.Member) bool { return who.ID == r.from.id }
	if h.Config == r.to.config.ID.Tag() && (r.forged || slices.ContainsFunc(x.members, isSender)) {
		x.since = o.Now
	}
}

func (o *overlap) check(n *node) {
	if !n.set.Fenced || o.lied || n.leaving || !o.overlaps(n) {
		return
	}
	x := &o.exclusions[n.i]
	heldUp := n.wasBehind(x.since) && n.core.Session().Tag() != n.config.ID.Tag()
	if n.turn > 0 || heldUp {
		x.since = o.Now
	}
	if late := time.Duration(o.Now - x.since); late > n.set.Detect*16/10+n.set.Join {
		o.failf("overlap", "%v is still in %s, %v after a majority has gone on without it", n, braces(n.config.Members), late)
	}
}

// isFenced reports whether a seed gives a world of fenced processors. These are the first seeds of each hundred, so that
// the mode meets all kinds of worlds that the last digit selects.
func (s Shape) isFenced(seed uint64) bool { return int(seed%100) < s.Fenced }

// hasLastingFaults reports whether a seed gives a world of lastingFaults, unless it gives a loaded or aimed one.
func (s Shape) hasLastingFaults(seed uint64) bool {
	return s.isFenced(seed) && s.isOrdinary() && seed%3 == 0 && s.Lies < 100 && s.Attacks < 100
}

// lastingFaults writes a world whose faults recur, or last for many failure timeouts. Those of other worlds mostly end
// before a processor could be late.
func (g *generator) lastingFaults() {
	g.detect = pick(g, 300*ms, 300*ms, 300*ms, time.Second) // idle members rest with the longer one
	g.line("defaults")
	g.line("set detect %v", g.detect)
	g.line("set formation listed")
	g.line("set transport unicast")
	g.line("start all")
	g.length = time.Second + g.within(g.detect)
	if g.chance(50) {
		g.at(g.length/2, "send ID agreed times 200 every %v", g.detect/15)
	}
	minority := g.some((g.n-1)/2, g.ids)
	victim := minority[0]
	switch g.rng.IntN(6) {
	case 0: // a link flaps
		for range 6 {
			g.outage("unplug %d", "plug %d", victim)
		}
	case 1: // the others pause in turn before the cut
		for range 4 {
			for _, id := range g.others(victim) {
				g.outage("pause %d", "resume %d", id)
			}
		}
		g.outage("unplug %d", "plug %d", victim)
	case 2, 3: // the losers hardly reach each other
		g.loseBetween(minority, minority, pick(g, "70%", "80%", "90%", "95%"))
		g.at(g.length, "partition %s | %s", list(g.others(minority...)), list(minority))
	case 4: // one cable is bad
		g.loseBetween([]int{victim}, g.ids, pick(g, "0%", "80%", "95%", "99%", "100%"))
		g.loseBetween(g.ids, []int{victim}, pick(g, "0%", "80%", "95%", "99%", "100%"))
	case 5: // many paths are bad
		g.loseBetween(g.ids, g.ids, "0%/0%/0%/0%/0%/0%/70%/90%/100%")
	}
	g.length += 10 * g.detect
}

// outage appends a fault that excludes a processor, and the time for its return.
func (g *generator) outage(begin, end string, id int) {
	g.at(g.length, begin, id)
	g.at(g.length+3*g.detect, end, id)
	g.length += 4*g.detect + g.within(g.detect)
}

// loseBetween appends a loss, which may have alternatives, for each path from some processors to others.
func (g *generator) loseBetween(from, to []int, loss string) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				g.at(g.length, "path %d>%d loss %s", a, b, loss)
			}
		}
	}
}
