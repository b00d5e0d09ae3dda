package sim

import (
	"slices"
	"time"

	"stampede/internal/sim/netmodel"
	"stampede/wire"
)

// This file has a rule of speed:
//
//	A steady load does not wait for a slow minority. The healthy members deliver 99 % of each other's messages
//	within 5 ms, and all of them within 30 ms.
//
// A change of the configuration needs all members. So it may cost a failure timeout more for each member that has a fault
// during it, or whose silence cannot have been noticed when it begins. The other limits of the promise concern
// the load and the sequencer, so a script must keep to them.

const (
	usualDelay   = int64(5 * time.Millisecond)
	longestDelay = int64(30 * time.Millisecond)
)

// timely applies the rule to the messages from now until converge: timely 1 2
type timely struct {
	Healthy []wire.ProcessorID
	Plus    time.Duration `option:"plus"` // is added to both limits
}

// timeliness observes the rule.
type timeliness struct {
	*scene
	healthy     []*node
	since, plus int64
	all, late   int // numbers of deliveries

	stoppedAt    []int64 // by node: time of its last pause or crash
	changeBegan  int64   // time at which a healthy member began the present change of the configuration; 0 = there is none
	lastFault    []int64 // time (ns) of each processor's last pause, crash, or lost or delayed datagram; indexed by node
	excusedUntil int64   // end of the last change with a fault
	excused      int     // number of members that had a fault in that change
}

func (c timely) run(w *world) {
	t := &timeliness{scene: &w.scene, healthy: w.nodesOf(c.Healthy), since: w.Now, plus: int64(c.Plus)}
	t.stoppedAt = make([]int64, len(t.nodes))
	t.lastFault = make([]int64, len(t.nodes))
	t.onPause.subscribe(t.noteStopped)
	t.onEnd.subscribe(t.noteStopped)
	t.onCarry.subscribe(t.noteCarried)
	t.onEnter.subscribe(t.noteEntered)
	t.onDeliver.subscribe(t.checkDelivery)
	t.onFinish.subscribe(t.checkShare)
}

func (t *timeliness) noteStopped(n *node) {
	t.stoppedAt[n.i] = t.Now
	t.lastFault[n.i] = t.Now
}

func (t *timeliness) noteCarried(j journey) {
	if n := j.to; n.turn > 0 { // it has stopped at the end of its last turn
		t.stoppedAt[n.i] = t.Now - (t.Now-n.slice)%n.turn
		t.lastFault[n.i] = max(t.lastFault[n.i], t.stoppedAt[n.i])
	}
	if j.Lost != netmodel.None && j.Lost != netmodel.OwnTraffic || j.Delay()-j.Own > usualDelay/10 {
		t.lastFault[t.faultyEnd(j).i] = t.Now
	}
	if t.changeBegan == 0 && j.from.inChange && slices.Contains(t.healthy, j.from) {
		t.changeBegan = t.Now
	}
	if j.kind == wire.KindJoin || j.kind == wire.KindPropose {
		for _, n := range t.nodes {
			if t.hasJustStopped(n) {
				t.lastFault[n.i] = t.Now
			}
		}
	}
}

// faultyEnd returns the slow member on a disturbed path. Of two, it returns the one whose last fault is more recent.
func (t *timeliness) faultyEnd(j journey) *node {
	if !slices.Contains(t.healthy, j.from) && (slices.Contains(t.healthy, j.to) || t.lastFault[j.from.i] > t.lastFault[j.to.i]) {
		return j.from
	}
	return j.to
}

// hasJustStopped reports whether a processor does not run, and the others cannot know that yet.
func (t *timeliness) hasJustStopped(n *node) bool {
	return (!n.up || n.paused || n.isStarvedAt(t.Now)) && t.Now-t.stoppedAt[n.i] < t.timeout-int64(n.set.Heartbeat)
}

// noteEntered ends a change when the last healthy member has.
func (t *timeliness) noteEntered(e entering) {
	if faults := t.faultsInChange(); faults > 0 {
		t.excusedUntil, t.excused = t.Now, faults
	}
	if !slices.ContainsFunc(t.healthy, func(n *node) bool { return n != e.node && n.inChange }) {
		t.changeBegan = 0
	}
}

// faultsInChange returns how many members have had a fault in the present change. The members propose a configuration up to
// two join intervals after they have heard each other.
func (t *timeliness) faultsInChange() (members int) {
	for _, at := range t.lastFault {
		if t.changeBegan != 0 && at >= t.changeBegan-2*int64(t.longestIntervals().Join) {
			members++
		}
	}
	return members
}

func (t *timeliness) checkDelivery(d delivery) {
	m := d.message()
	if m == nil || m.due < t.since || !slices.Contains(t.healthy, d.node) || !slices.Contains(t.healthy, d.life.node) {
		return
	}
	delay := t.Now - m.due - t.plus
	faults := t.faultsInChange()
	if m.due <= t.excusedUntil {
		faults = max(faults, t.excused)
	}
	delay -= int64(faults) * (t.timeout + longestDelay)
	t.all++
	if delay > usualDelay {
		t.late++
	}
	if delay > longestDelay {
		t.failf("timely", "%v delivers message %d of %v after %v, although both are healthy", d.node, d.frame.Number, d.life.node, time.Duration(t.Now-m.due))
	}
}

func (t *timeliness) checkShare(struct{}) {
	t.coverage.TimedDeliveries += uint64(t.all)
	if t.all == 0 {
		t.failf(unmeasured, "the processors that timely names have delivered none of each other's messages after it")
	}
	if t.late > t.all/100 {
		t.failf("timely", "%d of %d deliveries among healthy members take longer than %v", t.late, t.all, time.Duration(usualDelay+t.plus))
	}
}
