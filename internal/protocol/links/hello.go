package links

import (
	"math"
	"net/netip"
	"slices"

	"stampede/batch"
	"stampede/wire"
)

// Hellos are frequent while data moves or a path is doubted, and rare otherwise. Each member reads
// those of all others, so both intervals grow with the number of members:
//
//	members   busy      idle
//	4         5 ms      20 ms
//	8         5 ms      40 ms
//	64        40 ms     320 ms
//	500       312 ms    320 ms
//
// Data makes its sender busy, and each member that receives it. So the idle interval does not
// lengthen the gap that a failure causes.

const (
	shortestInterval = 5 * ms
	// longestInterval lets a member doubt a path well before it misses the acknowledgements that are lost there.
	longestInterval = 320 * ms
	// busyHellos is the number of Hellos at the busy interval after the last data.
	busyHellos = 4
)

// schedule says when this processor sends Hellos, the datagrams that probe its links. With the zero value it sends none.
type schedule struct {
	busy, idle   int64 // ns between two Hellos while data flows or a link is in doubt, and otherwise; 0 = none are sent
	sentAt       int64
	next         int64  // earliest time (ns) at which the next Hello is sent
	slack        int64  // ns for which a due Hello may wait to go out with other datagrams, saving receivers a wakeup
	delay        int64  // ns that are added to a slack that is not 0; see DelayIdleHellos
	busyLeft     int    // number of Hellos still to be sent at the short interval, before the idle interval applies
	traffic      uint64 // count of data datagrams sent and received as of the last Step; a change shows that data flows
	hello        wire.Hello
	directed     wire.Hello // reused for the directed Hellos
	directedLeft int        // rounds of directed Hellos still to be sent at the short interval, because data has moved
	turn         int        // index of the member that has got the last directed Hellos
}

func newSchedule(now int64, members int, heartbeat int64) schedule {
	n := int64(members)
	return schedule{
		next: now, busyLeft: silentHellos, hello: wire.Hello{Lists: make([]byte, members)},
		busy: min(shortestInterval*max(n, 8)/8, longestInterval),
		idle: min(max(shortestInterval*max(n, 4), heartbeat), longestInterval),
	}
}

// startHellos begins to send Hellos if this processor or the member p has several links. They go on until
// the configuration ends.
func (t *Table) startHellos(now int64, p *Peer) {
	if t.idle == 0 && p.isMember && (len(t.own) > 1 || len(p.addresses) > 1) {
		t.schedule = newSchedule(now, len(t.members), t.heartbeat)
	}
}

// hurry makes the next Hello due soon, because a list has changed.
func (s *schedule) hurry(now int64) {
	s.next, s.slack, s.busyLeft = min(s.next, max(now, s.sentAt+s.busy/4)), 0, busyHellos
}

// DelayIdleHellos lets the Hellos of an idle member wait so many ns longer for other datagrams.
func (t *Table) DelayIdleHellos(delay int64) { t.delay = delay }

// latest returns when the next Hello is sent even without other datagrams.
func (s *schedule) latest() int64 {
	if s.slack == 0 {
		return s.next
	}
	return s.next + s.slack + s.delay
}

// IdleInterval returns the time between two Hellos of an idle member, in ns, or 0 if members send none.
func (t *Table) IdleInterval() int64 { return t.idle }

// Deadline returns when the next Step is due if nothing arrives before.
func (t *Table) Deadline() int64 {
	if t.idle == 0 {
		return math.MaxInt64
	}
	if len(t.pending) > 0 {
		return min(t.latest(), t.judgeAt)
	}
	return t.latest()
}

// Step judges the paths on which Hellos have arrived, and chooses the links for the data. It reports
// whether the data takes other links than before. traffic is a number that changes when data is sent or received.
//
// It calls note for each member that it has judged, with the arguments of order.Session.NoteLink.
func (t *Table) Step(now int64, traffic uint64, note func(now int64, member int, sent uint64, late int64, short bool)) (moved bool) {
	if traffic != t.traffic {
		// Not at once: the Hello would delay the message.
		t.next = min(t.latest(), max(now+t.busy/2, t.sentAt+t.busy))
		t.traffic, t.slack, t.busyLeft, t.directedLeft = traffic, 0, busyHellos, silentHellos
	}
	t.pending = slices.DeleteFunc(t.pending, func(p *Peer) bool {
		p.pending = !t.judge(now, p)
		best, sent := slices.MinFunc(p.paths, comparePaths), uint64(0)
		if p.ownList == 0 { // otherwise the Hello may have overtaken the datagrams that it counts
			sent = p.hellos.seq
		}
		note(now, p.index, sent, best.lateness, best.lostPadded >= shortHellos)
		return !p.pending
	})
	t.judgeAt = now + queueGap
	return t.choose()
}

// SendHellos adds Hellos for each open link to out, if they are due. out has the other datagrams of the step.
// encode returns the datagram of a Hello; padded says that it must be a full one.
func (t *Table) SendHellos(now int64, out *batch.SendBatch, encode func(h *wire.Hello, padded bool) []byte) {
	if t.idle == 0 || now < t.next || len(out.Trains) == 0 && now < t.latest() {
		return
	}
	h := &t.hello
	h.Number++
	for i, p := range t.members {
		if p == nil {
			continue
		}
		if h.Lists[i] = byte(p.ownList); (p.ownList == 0 || p.inDoubt) && now-p.hellos.newestAt <= 2*t.idle {
			t.busyLeft = busyHellos // further Hellos settle the doubt
		}
	}
	for h.Link = range t.open.all() {
		t.Add(out, On(h.Link), netip.AddrPort{}, &batch.Datagram{Bytes: encode(h, h.Number%padEvery == 0)})
	}
	if t.isDirectedDue() {
		t.sendDirected(out, encode)
	}
	t.sentAt, t.next, t.slack = now, now+t.idle, t.idle/4
	if t.busyLeft > 0 {
		t.busyLeft, t.next, t.slack = t.busyLeft-1, now+t.busy, 0
	}
}

// history is what is known of a member's Hellos on all paths together.
type history struct {
	newest   uint64 // highest sequence number among the member's Hellos; 0 = none in this configuration
	newestAt int64
	seq      uint64        // sequence number of the member's latest data datagram, as stated in its newest Hello
	directed [forms]uint64 // highest number among the member's directed Hellos of each form
	first    [32]firstCopy // path and time of the first arrival of each recent Hello, indexed by its number modulo 32
}

// firstCopy says where and when a Hello arrived first.
type firstCopy struct {
	number uint64
	at     int64
	path   *path
}

// numbersLife is a timeout in ns. If no Hello with a higher number arrives for this long, the highest number is taken to be forged.
const numbersLife = 1 * second

// restartNumbers lets the numbers of a peer's Hellos begin anywhere.
func (p *Peer) restartNumbers() {
	p.hellos = history{}
	for _, x := range p.paths {
		x.newest, x.directed = 0, [forms]directedState{}
	}
}

// Verdict is what Table.Hello finds.
type Verdict uint8

// The values of a Verdict.
const (
	Accepted  Verdict = iota
	Old               // the Hello is a duplicate, is outdated, or does not fit the current configuration
	Misplaced         // the Hello did not arrive on a confirmed path from the link that it claims to be sent on
)

// Hello takes a Hello of the current configuration that has come from a member at a place. seq is from its header.
func (t *Table) Hello(now int64, p *Peer, at Place, h *wire.Hello, seq uint64) Verdict {
	x := p.find(at)
	switch {
	case !p.isMember || len(h.Lists) != len(t.members) && !isDirected(h):
		return Old
	case x == nil || int(h.Link) >= len(p.addresses) || len(p.addresses) > 1 && p.addresses[h.Link] != WithoutZone(at.Address):
		return Misplaced
	case isDirected(h):
		p.noteDirected(x, h.Number)
		return Accepted
	case h.Number <= p.hellos.newest && now-p.hellos.newestAt > numbersLife:
		p.restartNumbers()
	case p.hellos.newest-min(h.Number, p.hellos.newest) >= lossWindow:
		return Old
	case h.Number <= x.newest:
		x.noteArrived(h.Number)
		return Old
	}
	x.peerLink, x.heard, t.heard[x.Link] = h.Link, now, now
	x.excused = x.excused || now < t.excusedUntil // paths are not judged while the configuration changes
	x.noteHello(h.Number)
	if x.paired && !x.agreed {
		t.agree(p, x)
	}
	first := &p.hellos.first[h.Number%uint64(len(p.hellos.first))]
	if h.Number > p.hellos.newest {
		p.hellos.newest, p.hellos.newestAt, p.hellos.seq, *first = h.Number, now, seq, firstCopy{h.Number, now, x}
		p.noteMissed(now, x)
		t.readList(now, p, set(h.Lists[t.self]))
	} else if first.number >= h.Number { // if it is higher, the path is at least that late
		x.lateness += (now - first.at - x.lateness) / 4
		first.path.lateness -= first.path.lateness / 4
	}
	if !p.pending {
		p.pending, t.pending = true, append(t.pending, p)
	}
	return Accepted
}

// noteMissed notes that a new Hello has arrived on the path x, and not yet on the others.
func (p *Peer) noteMissed(now int64, x *path) {
	x.lateness -= x.lateness / 256 // without a second copy, the lateness cannot be measured any more
	for _, y := range p.paths {
		if y == x {
			continue
		}
		if y.overdue == 0 {
			y.overdueSince = now
		}
		y.missed, y.overdue = min(y.missed+1, longAbsent), min(y.overdue+1, longAbsent)
	}
}

// readList notes which links a member asks this processor to use.
func (t *Table) readList(now int64, p *Peer, list set) {
	switch {
	case list == 0 && !p.inDoubt:
		p.inDoubt, t.stale = true, true
		t.hurry(now)
	case list != 0 && (p.inDoubt || list != p.peerList):
		p.inDoubt, p.peerList, t.stale = false, list, true
	}
}
