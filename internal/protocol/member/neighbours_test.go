package member

import (
	"net/netip"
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

// The Hellos of one link may still wait in their socket after a pause, while those of another were read.
func TestPausesAreNoSilenceOfALink(t *testing.T) {
	const pause = 60 * ms
	own := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:5501"), netip.MustParseAddrPort("10.0.1.1:5501")}
	other := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.2:5501"), netip.MustParseAddrPort("10.0.1.2:5501")}
	for late, want := range map[int64]links.Fault{0: links.Silent, pause: links.None} {
		m, p, now := newProcessor(), new(links.Peer), int64(5000*ms)
		table := links.New(own, false, nil)
		m.pauses.table = table
		table.SetAddresses(p, other)
		for link, a := range other {
			table.Confirm(now, p, links.Place{Link: uint8(link), Address: a})
		}
		table.Begin(now, []*links.Peer{nil, p}, []netip.AddrPort{own[0], other[0]}, 20*ms)
		for n := range uint64(10) {
			table.Hello(now, p, links.Place{Link: 1, Address: other[1]}, &wire.Hello{Number: n + 1, Link: 1, Lists: []byte{0b11, 0}}, 0)
		}
		now += pause
		m.pauses.expectedBy = now - late
		m.pauses.detect(now)
		table.Step(now, 0, func(int64, int, uint64, int64, bool) {})
		if got := table.Status(now, p, 1000*ms)[0].Fault; got != want {
			t.Errorf("after a step that was %d ms late, the link's fault is %v, want %v", late/ms, got, want)
		}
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
