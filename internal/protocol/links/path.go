package links

import (
	"cmp"
	"math/bits"
	"slices"

	"stampede/internal/backoff"
)

// A receiver judges a path only by comparing it with the other paths from the same member, because
// the same Hellos are sent on all of them. So a member that pauses or fails causes no judgement.

const (
	ms     = 1_000_000 // one millisecond, in ns
	second = 1000 * ms

	// A path is doubted when doubtHellos Hellos have arrived on other paths since its last datagram, and the
	// first of them doubtTime ago. It is silent after silentHellos and silentTime. Twice the path's usual
	// lateness is added to both times.
	doubtHellos, doubtTime   = 2, 4 * ms
	silentHellos, silentTime = 6, 50 * ms
	// queuedDoubtTime replaces doubtTime while the path's datagrams may be waiting in a queue. That is
	// assumed if the link's last arrival is less than queueGap ago.
	queuedDoubtTime, queueGap = 40 * ms, 1 * ms
	// While this host may be the cause of losses, excusedSilentTime replaces silentTime, and queuedDoubtTime
	// replaces doubtTime; see Excuse.
	excusedSilentTime = 250 * ms
	// longAbsent is the number of missing Hellos in a row after which other arrivals do not keep a path in use.
	longAbsent = 64

	// A path is lossy if it has lost lossyHellos of the last lossWindow, plus three times the losses of the best other path.
	lossyHellos, lossWindow = 10, 256
	// One of padEvery Hellos is as long as a full datagram. A path is short if it has lost shortHellos of those in a row.
	padEvery, shortHellos = 32, 4

	// A path is avoided for leastHold after a fault. Each relapse within longestHold doubles that time.
	leastHold, longestHold = 10 * second, 600 * second
)

// path is a place of a peer, and what is known of the direction from there to this processor.
type path struct {
	Place
	peerLink uint8 // index, among the peer's own network links, of the link from which it sends on this path
	heard    int64 // time (ns) at which the last datagram arrived on this path
	paired   bool  // whether the address is the one that the link is paired with; see pairing.go
	agreed   bool  // whether the path is paired, and a Hello has shown that the peer uses it, too
	used     bool  // whether a Hello has ever arrived on this path

	newest       uint64                  // sequence number of the newest Hello on this path; 0 = none in this configuration
	missed       int                     // number of the peer's Hellos on other paths since the last Hello on this path, at most longAbsent
	overdue      int                     // number of the peer's Hellos on other paths since this path last showed life; see Table.hear
	overdueSince int64                   // time (ns) at which a Hello first arrived on another path after this path fell silent
	lost         [lossWindow / 64]uint64 // bit n%lossWindow is set if Hello n was lost; outages and full-size Hellos do not count
	lostPadded   int                     // number of consecutive losses among the Hellos that are padded to full datagram size
	lateness     int64                   // smoothed delay of this path's Hellos behind their copies on the fastest path, in ns
	directed     [forms]directedState

	fault   Fault
	doubted bool
	excused bool  // whether this host may have dropped the Hellos after the newest one; see Excuse
	hold    int64 // hold-down time: ns for which the path is avoided after its last fault
	goodAt  int64 // time (ns) at which the path's hold-down after a fault ends, so that it may be used again
}

// noteHello notes that a Hello has arrived that is newer than all before it on the path.
func (x *path) noteHello(number uint64) {
	if !x.used { // the peer sends no Hello on a path until it has confirmed it, so the silence was no fault
		x.used, x.fault, x.hold, x.goodAt = true, None, 0, 0
	}
	if x.newest == 0 || x.fault == Silent { // an outage is not loss
		x.newest, x.fault = number-1, min(x.fault, Recovering)
		x.excuseDirected()
	}
	if x.excused { // if the sender has paused, the gap shows only after excuseTime
		x.newest, x.excused = number-1, false
	}
	for n := number - min(number-x.newest-1, lossWindow-1); n != number; n++ {
		if n%padEvery == 0 {
			x.lostPadded++
		} else {
			x.lost[n%lossWindow/64] |= 1 << (n % 64)
		}
	}
	x.noteArrived(number)
	x.newest, x.missed, x.overdue, x.doubted = number, 0, 0, false
}

// noteArrived notes that one of the last lossWindow Hellos is not lost. Later ones may have overtaken it.
func (x *path) noteArrived(number uint64) {
	if number%padEvery == 0 {
		x.lostPadded = 0
	}
	x.lost[number%lossWindow/64] &^= 1 << (number % 64)
}

// losses returns how many of the last lossWindow Hellos were lost.
func (x *path) losses() (n int) {
	for _, word := range x.lost {
		n += bits.OnesCount64(word)
	}
	return n
}

// isOverdue reports whether nothing has arrived for so many Hellos, and for so many ns.
func (x *path) isOverdue(now int64, hellos int, wait int64) bool {
	return x.overdue >= hellos && now-x.overdueSince >= wait+2*x.lateness
}

// sign returns the fault that a path of p shows at present. The path counts as silent after wait ns.
func (p *Peer) sign(now int64, x *path, wait int64) Fault {
	if x.fault == Silent || x.isOverdue(now, silentHellos, wait) {
		return Silent
	}
	if x.lostPadded >= shortHellos {
		return Short
	}
	for _, y := range p.paths {
		if y.rank() < Short && x.losses() >= lossyHellos+3*y.losses() {
			return Lossy
		}
	}
	return x.directedFault()
}

// setFault notes the fault that a path shows. After a fault, the path is Recovering for a while.
func (x *path) setFault(now int64, sign Fault) {
	switch {
	case sign != None:
		if x.fault == None {
			if now-x.goodAt > longestHold {
				x.hold = 0
			}
			x.hold = backoff.Grow(x.hold, 2, leastHold, longestHold)
		}
		x.fault, x.goodAt = sign, now+x.hold
	case now < x.goodAt:
		x.fault = Recovering
	default:
		x.fault = None
	}
}

// judge judges the paths of a member, and updates its list. It returns false if that must be done
// again, because arrivals on an overdue path may still wait in a queue.
func (t *Table) judge(now int64, p *Peer) (final bool) {
	final = true
	excused := now < t.excusedUntil
	for _, x := range p.paths {
		doubtAfter, silentAfter := int64(doubtTime), int64(silentTime)
		if excused || now-t.heard[x.Link] < queueGap {
			doubtAfter, final = queuedDoubtTime, final && (x.overdue < doubtHellos || x.doubted)
		}
		if excused {
			silentAfter, x.lost, x.lostPadded = excusedSilentTime, [len(x.lost)]uint64{}, 0
			x.excused = true
			x.excuseDirected()
		}
		x.doubted = x.doubted || x.isOverdue(now, doubtHellos, doubtAfter)
		// The doubt lasts until the member's list can tell whether the other direction has failed, too.
		x.setFault(now, p.sign(now, x, silentAfter+2*slices.MinFunc(p.paths, comparePaths).lateness))
	}
	if list := p.bestLinks(); list != p.ownList {
		p.ownList, t.stale = list, true
		t.hurry(now)
	}
	return final
}

// comparePaths puts the path first from which a repair is expected soonest.
func comparePaths(x, y *path) int {
	return cmp.Or(cmp.Compare(x.rank(), y.rank()), cmp.Compare(x.lateness, y.lateness))
}

// rank returns the fault of a path, or Silent if it is doubted.
func (x *path) rank() Fault {
	if x.doubted {
		return Silent
	}
	return x.fault
}

// bestLinks returns the links of p whose paths have the least fault, or none if one of these paths is doubted.
func (p *Peer) bestLinks() (links set) {
	least := Silent
	for _, x := range p.paths {
		least = min(least, x.fault)
	}
	for _, x := range p.paths {
		if x.fault != least {
			continue
		}
		if x.doubted {
			return 0
		}
		links |= 1 << x.peerLink
	}
	return links
}

// excuseTime is how long, in ns, losses are blamed on this host after its kernel has dropped datagrams.
const excuseTime = 150 * ms

// Excuse notes that this host has dropped datagrams or has not run, so that no path is blamed.
func (t *Table) Excuse(now int64) {
	t.excusedUntil = now + excuseTime
	t.forgetLosses()
}

// forgetLosses forgets the Hellos that all paths have lost. A pass receives before its step brings the excuse, so it may
// have counted the gap already. And while the configuration changes, judge may not run before the excuse has ended.
func (t *Table) forgetLosses() {
	if !t.several {
		return
	}
	for p := range t.others() {
		for _, x := range p.paths {
			clear(x.lost[:])
			x.lostPadded = 0
		}
	}
}

// Paused notes that this host has not run for d ns. That time counts neither toward the timeout of a path nor toward
// the grace period of Excuse, because the datagrams that show a path's state may still be waiting in the socket.
func (t *Table) Paused(now, d int64) {
	if !t.several || d < doubtTime {
		return
	}
	if t.excusedUntil > now-d {
		t.excusedUntil = min(t.excusedUntil+d, now+excuseTime)
		t.forgetLosses()
	}
	for p := range t.others() {
		for _, x := range p.paths {
			x.overdueSince = min(x.overdueSince+d, now)
		}
	}
}
