package member

import (
	"testing"

	"stampede/internal/protocol/links"
	"stampede/wire"
)

// TestNeighboursAreForgotten: those that are silent for long are forgotten. Beacons go to their
// addresses for a day, ever more rarely.
func TestNeighboursAreForgotten(t *testing.T) {
	n := newProcessor().neighbours
	now := int64(5000 * ms)
	p := n.add(2, true)
	n.addPath(now, p, nil, links.Place{Address: there})
	p.liveness.hear(now)
	if !n.isHeard(p, now+n.silenceLimit(p)) || n.isHeard(p, now+n.silenceLimit(p)+1) {
		t.Error("the processor does not count as heard exactly until silenceLimit has passed")
	}
	n.forget(now + n.cfg.memoryTime())
	if n.find(2) != p {
		t.Fatal("the processor was forgotten before memoryTime had passed")
	}
	now += n.cfg.memoryTime() + 1
	n.forget(now)
	if n.find(2) != nil || !n.KnowsAddress(there.Addr()) {
		t.Fatal("memoryTime has passed: want the processor forgotten, and its address known")
	}
	const hour = 3600 * 1000 * ms
	beacons := func(from int64) (sent int) {
		for at := from; at < from+hour; at += 150 * ms {
			sent += len(n.formers.due(at))
		}
		return sent
	}
	if first, later := beacons(now), beacons(now+2*hour); later == 0 || later >= first {
		t.Errorf("%d Beacons in the first hour, and %d in the third", first, later)
	}
	if beacons(now+24*hour+1) > 0 {
		t.Error("Beacons are still sent to the address after a day")
	}
}

// TestPausesAreNoSilence: after a pause of this processor, the others may have been heard as long
// ago as before it.
func TestPausesAreNoSilence(t *testing.T) {
	m := newProcessor()
	now := int64(5000 * ms)
	p := m.neighbours.add(2, true)
	p.confirmed = true
	p.liveness.hear(now)
	m.pauses.expectedBy = now + 10*ms
	now += 10_000 * ms
	m.pauses.detect(now)
	if !m.neighbours.isHeard(p, now) || m.Counters.Pauses != 1 {
		t.Error("after its own pause, the processor takes the others for silent")
	}
}

// TestRepliesAreSentOnce: equal replies are sent once in a step.
func TestRepliesAreSentOnce(t *testing.T) {
	o := newProcessor().outbox
	for range 3 {
		o.queue(reply{kind: wire.KindAnswer, to: there})
		o.queue(reply{kind: wire.KindAnswer, to: here})
	}
	if len(o.replies) != 2 {
		t.Errorf("%d replies, want 2", len(o.replies))
	}
}
