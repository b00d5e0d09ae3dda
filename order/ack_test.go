package order

import (
	"fmt"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/flow"
	"stampede/wire"
)

// TestSafeDeliveryNeedsNoTimer checks that a safe message is delivered
// everywhere as fast as its hops allow, without waiting for a timer: two hops
// if the sequencer sends it, three if another member does, and one more in a
// large group. It must not matter which member hears of it late.
func TestSafeDeliveryNeedsNoTimer(t *testing.T) {
	for _, members := range []int{2, 3, smallGroup, smallGroup + 1} {
		for _, sender := range []int{0, 1, members - 1} {
			t.Run(fmt.Sprintf("%d of %d", sender, members), func(t *testing.T) {
				w := newWorld(t, 1, shape{members: members})
				hops := int64(3)
				if sender == 0 {
					hops--
				}
				if members > smallGroup {
					hops++
				}
				// A hop is half of the delay and up to an eighth of it, and what
				// a pass takes.
				hop := w.fault.delay/2 + w.fault.delay/8 + 10_000
				late := -1 // hears the sequencer later than it hears what others say to that
				w.fault.after = func(from, to int) int64 {
					if from == 0 && to == late {
						return 2 * hop
					}
					return 0
				}
				var times []int64
				for k := range 5 * (members + 1) {
					late = k%(members+1) - 1
					w.run(50e6, nil)
					began := w.now
					w.nodes[sender].send(wire.Safe, []byte("safe"))
					if !w.run(1e9, w.everything) {
						t.Fatal("not delivered")
					}
					times = append(times, w.now-began)
				}
				if most := slices.Max(times); most > (hops+4)*hop {
					t.Errorf("%d ns, %d hops take %d, and 4 more where one is late: %v", most, hops, hops*hop, times)
				}
			})
		}
	}
}

// TestLostAcksAreRepeated checks that lost acknowledgements of a safe message
// are repeated without a heartbeat, in small and in large groups.
func TestLostAcksAreRepeated(t *testing.T) {
	for _, members := range []int{2, 3, 8, 9, 12} {
		w := newWorld(t, 1, shape{members: members, heartbeat: hour})
		w.fault.cut = loseFirst(func(from, to int, h *wire.Header) bool { return h.Kind == wire.KindAck })
		w.nodes[1].send(wire.Safe, []byte("safe"))
		w.within(50_000_000)
	}
}

// TestDeliveryTakesFewHops checks that, if nothing is lost, an agreed message
// takes two hops, and a safe one three, or four in a large group. A hop takes
// at most 62.5 µs here.
func TestDeliveryTakesFewHops(t *testing.T) {
	const hop = 62_500 + 10_000 // and the grain of the simulated clock
	for _, test := range []struct {
		members, hops int
		g             wire.Guarantee
	}{{3, 2, wire.Agreed}, {3, 3, wire.Safe}, {12, 4, wire.Safe}} {
		w := newWorld(t, 1, shape{members: test.members, heartbeat: hour})
		w.nodes[1].send(test.g, []byte("x"))
		w.within(int64(test.hops) * hop)
	}
}

// TestAllMembersMeasureTheRoundTrip checks that the last members of a large group are echoed, too,
// although one acknowledgement has room for ten of thirty.
func TestAllMembersMeasureTheRoundTrip(t *testing.T) {
	w := newWorld(t, 1, shape{members: 30, datagram: 300, arena: 1 << 20, maxMessage: 1000})
	w.fault.delay = 10_000_000 // a way takes half of it, or a little more
	w.run(500_000_000, nil)
	for _, n := range w.nodes {
		if d := n.s.rtt.Mean(); d < 8_000_000 {
			t.Errorf("member %d has measured a round trip of %d µs", n.i, d/1000)
		}
	}
}

// TestSequencerEchoesAll: the shares of many members fill a short datagram. The sequencer still
// echoes the acknowledgements of all, so that they can measure the round trip.
func TestSequencerEchoesAll(t *testing.T) {
	w := newWorld(t, 1, shape{members: 47, datagram: 508})
	w.run(1_000_000_000, nil)
	for i, n := range w.nodes[1:] {
		if n.s.Measured(0).RoundTrip == 0 {
			t.Errorf("member %d has not measured the round trip to the sequencer", i+1)
		}
	}
}

// newAcks returns the acks of the sequencer of n members, at the time 0.
func newAcks(n int) *acks {
	w := newWalk(n)
	a := &acks{
		setup: w.setup, progress: w.progress, members: w.audit.members, walk: w, sender: newSender(w), stamper: new(stamper),
		rtt: newTiming(w), counters: w.counters,
	}
	a.cfg.Window = 40 * n
	a.flow = a.newFlow(0, a.rtt.Stats)
	a.init(0)
	return a
}

// TestWhenToAcknowledge changes one thing, and checks when that is told.
func TestWhenToAcknowledge(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(a *acks)
		at     int64
	}{
		{"nothing", func(*acks) {}, 20_000_000},
		{"one datagram", func(a *acks) { a.aru = 1 }, 2_000_000},
		{"a quarter of a share", func(a *acks) { a.aru = 10 }, 0},
		{"a quarter of the history", func(a *acks) { a.aru, a.released = 9, 25 }, 0},
		{"a SAFE message", func(a *acks) { a.aru, a.lastSafe = 1, 1 }, 0},
		{"a request", func(a *acks) { a.requested = true }, 0},
		{"an overload", func(a *acks) { a.bodyChanged = true }, 0},
	} {
		a := newAcks(3)
		c.change(a)
		var out batch.SendBatch
		now := int64(0)
		for ; now < 1_000_000_000; now = a.deadline() {
			if a.acknowledge(now, 0, &out); len(out.Trains) > 0 {
				break
			}
		}
		if now != c.at {
			t.Errorf("%s: told after %d ns, want %d", c.name, now, c.at)
		}
	}
}

// TestLongBodiesAreContinued writes acknowledgements that have too little room for all members.
func TestLongBodiesAreContinued(t *testing.T) {
	a := newAcks(10)
	told, echoed := map[wire.ProcessorID]int{}, map[wire.ProcessorID]int{}
	for i := range a.members {
		a.members[i].echo.time = 1
	}
	for range 5 {
		var b wire.Ack
		a.flow.FillAck(5, true, &b, 2*wire.ShareBytes)
		a.body.appendEchoes(5, &b, -1, 2*wire.EchoBytes)
		for _, s := range b.Shares {
			told[s.Member]++
		}
		for _, e := range b.Echoes {
			echoed[e.Member]++
		}
	}
	for _, id := range a.ids {
		if told[id] != 1 || echoed[id] != 1 {
			t.Errorf("member %d: share told %d times, echoed %d times", id, told[id], echoed[id])
		}
	}
}

func TestSafeAckIsRepeatedOnlyIfItCannotHaveCrossed(t *testing.T) {
	for after, want := range map[int64]bool{900 * us: false, 1100 * us: true} { // The round trip is 1 ms.
		a := newAcks(3)
		*a.progress = progress{aru: 1, stable: 1, lastSafe: 1}
		a.noteAcked(5 * ms)
		a.answer(5*ms+after, &a.members[1], &wire.Header{Aru: 1}, 0)
		if a.requested != want {
			t.Errorf("after %d ns: repeated %v, want %v", after, a.requested, want)
		}
	}
}

func TestAcksOfTheSequencerKeepTheGapOfItsStamps(t *testing.T) {
	const now = 30 * ms
	for name, c := range map[string]struct {
		change func(a *acks)
		waits  bool
	}{
		"a request":   {func(a *acks) { a.requested = true }, true},
		"new shares":  {func(a *acks) { a.bodyChanged = true }, false},
		"a heartbeat": {func(a *acks) { a.digestSentAt = -hour }, false},
	} {
		a := newAcks(3)
		a.noteAcked(now)
		a.flow.NoteUnderWay(now, flow.Amount{}, 20)
		c.change(a)
		var out batch.SendBatch
		a.acknowledge(now, 0, &out)
		if c.waits {
			if len(out.Trains) > 0 || a.deadline() != now+a.flow.StampGap() {
				t.Errorf("%s: %d sent at once, and the next step is due at %d", name, len(out.Trains), a.deadline())
			}
			a.acknowledge(a.deadline(), 0, &out)
		}
		if len(out.Trains) != 1 {
			t.Errorf("%s: %d sent, want 1", name, len(out.Trains))
		}
	}
}
