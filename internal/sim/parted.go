package sim

import (
	"cmp"
	"slices"
	"time"

	"stampede/internal/protocol/member"
	"stampede/wire"
)

// The rules of safety allow a configuration to omit anybody. This file has a rule of quality:
//
//	Two members that hear each other, neither silent for more than half of the failure timeout,
//	are not parted, whatever happens to others.
//
// No protocol can avoid its main exception: a third processor has lost one of the two,
// and still works with the other. No configuration can then have all three. A processor that
// crashes, pauses or is cut off is no such third one, even if some lose it earlier than others.
//
// The rule is judged by what the world did to paths and processors. A silence that the protocol has
// chosen excuses nothing.

// reception records when the world kept one processor from hearing another.
type reception struct {
	lastSign int64    // time (ns) at which the last sign of life (Ack, Join or Beacon) from the sender arrived; 0 = none has
	hindered bool     // whether a datagram was lost, or the sender could not run, since its last sign of life arrived
	outages  []period // periods in which faults kept the receiver from hearing the sender for more than about half a failure timeout
	filtered int64    // last time (ns) at which a datagram was stopped by a script's rule or for its size or kind, or arrived after a long delay
}

// period is a span of the world's time.
type period struct{ from, to int64 }

// isWithin reports whether one period of a list contains all of p.
func (p period) isWithin(list []period) bool {
	return slices.ContainsFunc(list, func(o period) bool { return o.from <= p.from && p.to <= o.to })
}

// shortestTimeout returns the shortest failure timeout of all processors.
func (w *world) shortestTimeout() int64 {
	least := w.nodes[0].set.Detect
	for _, n := range w.nodes {
		least = min(least, n.set.Detect)
	}
	return int64(least)
}

// tolerated returns the longest interval between two signs of life of a healthy processor.
func (w *world) tolerated(n *node) int64 {
	return w.timeout/2 + min(int64(n.set.Heartbeat), w.timeout/8)
}

func (w *world) reception(from, to *node) *reception { return &w.pairs[from.i][to.i].reception }

// noteSilenced notes that a processor cannot send.
func (w *world) noteSilenced(n *node) {
	for _, r := range w.nodes {
		w.reception(n, r).hindered = true
	}
}

// noteArrival notes that a datagram has reached the socket buffer of r.
func (w *world) noteArrival(r *node, p *parcel) {
	if p.late || p.forged || p.from == w.outsider {
		return
	}
	h := w.reception(p.from, r)
	if p.damaged {
		h.hindered = true
	} else if p.kind == wire.KindAck || p.kind == wire.KindJoin || p.kind == wire.KindBeacon {
		h.outages = w.outages(p.from, r)
		h.lastSign, h.hindered = w.Now, !p.from.up || p.from.paused || p.from.turn > 0
	}
}

// outages returns the outages from one processor to another, including one that still lasts.
func (w *world) outages(from, to *node) []period {
	h := w.reception(from, to)
	hindered := h.hindered || h.lastSign == 0 || from.turn > 0
	if hindered && w.Now-h.lastSign > w.tolerated(from) {
		return append(slices.Clip(h.outages), period{h.lastSign, w.Now})
	}
	return h.outages
}

// outagesBetween returns the outages between two processors, in either direction, that lasted until a
// time or longer. filtered is true if datagrams between them were filtered since then.
func (w *world) outagesBetween(a, b *node, since int64) (outages []period, filtered bool) {
	outages = slices.DeleteFunc(slices.Concat(w.outages(a, b), w.outages(b, a)), func(o period) bool { return o.to < since })
	return outages, max(w.reception(a, b).filtered, w.reception(b, a).filtered) >= max(since, 1)
}

// checkParted checks the rule when n enters a regular configuration.
func (w *world) checkParted(n *node, c *member.Change) {
	if n.config == nil || w.lied || n.leaving {
		return
	}
	// The application may see the event long after the configuration was installed.
	since := cmp.Or(n.installed[c.ID.Tag()], w.Now) - int64(w.aftermath())
	for _, who := range n.config.Members {
		o := w.node(who.ID)
		if slices.Contains(c.Members, who) || !o.up || o.who != who || o.leaving || n.wasBehind(since) || o.wasBehind(since) {
			continue
		}
		if n.lackedRepairs(since) || o.lackedRepairs(since) {
			continue
		}
		if outages, filtered := w.outagesBetween(n, o, since); filtered || len(outages) > 0 {
			continue
		}
		forces := func(third *node) bool {
			return third != n && third != o && (w.keepsOnly(third, n, o, since) || w.keepsOnly(third, o, n, since))
		}
		if !slices.ContainsFunc(w.nodes, forces) {
			w.failf("parted", "%v enters %s without %v, although they have heard each other all the time, and no other processor forces them apart",
				n, braces(c.Members), o)
		}
	}
}

// noteLost notes that the network has lost a datagram.
func (w *world) noteLost(from, to *node, kind wire.Kind) {
	switch kind {
	case wire.KindNack:
		from.repairLost = w.Now
	case wire.KindStream, wire.KindPiece:
		to.repairLost = w.Now
	}
}

// lackedRepairs reports whether a processor has given up fetching the datagrams of an old configuration, and the
// network has lost its requests or their answers, or it had no memory for these, at a time or later.
// Without them it cannot go on with the others.
func (n *node) lackedRepairs(since int64) bool {
	return n.core.Counters.Unfetched > 0 && n.repairLost > max(since, 0)
}

// wasBehind reports whether the application of a processor was slow or stopped at a time or later.
// Such a processor may have to stay out of new configurations, for lack of memory.
func (n *node) wasBehind(since int64) bool {
	return n.app.pace != prompt || n.promptSince > max(since, 0)
}

// keepsOnly reports whether a processor still worked with one processor when it had lost another.
//
// The loss must have lasted for most of the failure timeout, and somebody must still have heard the third processor
// then. Otherwise it has failed. It has lost both processors if one outage with kept lasted as long, and began at most
// half a failure timeout later. A later outage is noticed only after the members have parted.
func (w *world) keepsOnly(third, kept, lost *node, since int64) bool {
	broken, filtered := w.outagesBetween(third, lost, since)
	withKept, _ := w.outagesBetween(third, kept, since)
	return filtered || slices.ContainsFunc(broken, func(o period) bool {
		lasting := period{max(o.from+w.timeout*3/4, since), o.to - w.timeout/8}
		hearsThird := func(n *node) bool { return n != third && !lasting.isWithin(w.outages(third, n)) }
		lostBoth := period{max(o.from+w.timeout/2, since), lasting.to}.isWithin(withKept)
		return lasting.from < lasting.to && !lostBoth && slices.ContainsFunc(w.nodes, hearsThird)
	})
}

// unevenFailure writes a failure that the other processors notice at different times. A second
// processor may fail during the change, and the first one may return.
func (g *generator) unevenFailure(t time.Duration) {
	victim, end := pick(g, g.ids[0], g.id()), t+g.within(3*g.detect)
	g.hideFailure(t, victim, g.detect*5/8)
	switch g.rng.IntN(6) {
	case 0:
		g.at(t, "pause %d", victim)
		g.at(end, "resume %d", victim)
	case 1: // it hears nobody, nobody hears it, or both
		direction := pick(g, "%d>%d", "%[2]d>%[1]d", "%d-%d")
		for _, id := range g.ids {
			if id != victim {
				g.at(t, "cut "+direction, victim, id)
				g.at(end+g.within(g.detect/4), "restore "+direction, victim, id)
			}
		}
	default:
		g.at(t, "crash/crash/crash/restart/leave %d", victim)
		if g.chance(40) {
			g.at(end, "start %d", victim)
		}
	}
	if g.chance(40) {
		g.at(pick(g, t, end), "when ID sent/received join/propose/answer/state/hold/install do crash/crash/restart/leave ID")
	}
	g.length = max(g.length, end+3*g.detect)
}

// hideFailure writes that a processor that fails at t stops reaching some of the others up to lead
// earlier, and that some of them pause for up to half of the failure timeout.
func (g *generator) hideFailure(t time.Duration, victim int, lead time.Duration) {
	for _, id := range g.ids {
		if id != victim && g.chance(30) {
			g.at(t-g.within(lead), "cut %d>%d", victim, id)
			g.at(t+2*g.detect, "restore %d>%d", victim, id)
		}
		if id != victim && g.chance(30) {
			from := t + g.within(2*g.detect)
			g.at(from, "pause %d", id)
			g.at(from+g.detect/2-g.within(g.detect/3), "resume %d", id)
		}
	}
}

// within returns a random duration below d.
func (g *generator) within(d time.Duration) time.Duration {
	return time.Duration(g.rng.Int64N(int64(d)))
}
