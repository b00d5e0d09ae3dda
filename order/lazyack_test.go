package order

import (
	"testing"

	"stampede/wire"
)

// sendSteadily lets a member send n short messages, each followed by a pause in ns.
func (w *world) sendSteadily(member, n int, pause int64) {
	for range n {
		w.nodes[member].send(wire.Agreed, []byte("steady"))
		w.run(pause, nil)
	}
}

func newSteadyWorld(t *testing.T, members int) *world {
	return newWorld(t, 1, shape{members: members, window: 1000, history: 1000})
}

func TestSteadyLoadNeedsFewAcks(t *testing.T) {
	for _, c := range []struct {
		members, sender int
		pause           int64
		most            float64 // Acks of all members for each message
	}{{3, 0, 1e6, 0.22}, {3, 0, 10e6, 2.2}, {5, 1, 10e6, 3.2}, {9, 1, 1e6, 2.7}} {
		const messages = 500
		w := newSteadyWorld(t, c.members)
		w.sendSteadily(c.sender, messages, c.pause)
		var acks uint64
		for _, n := range w.nodes {
			acks += n.s.Counters.SentAcks
			if d := n.s.Counters.AckDelay.Max(); d > 3e6 {
				t.Errorf("%+v: an Ack of member %d counts as %d µs late", c, n.i, d/1000)
			}
		}
		if got := float64(acks) / messages; got > c.most {
			t.Errorf("%+v: %.2f Acks for each message", c, got)
		}
	}
}

func TestEndOfSteadyLoadIsRepairedSoon(t *testing.T) {
	for _, c := range []struct{ pause, repair int64 }{{100e3, 2.5e6}, {1e6, 2.5e6}, {10e6, 1.5e6}} {
		w := newSteadyWorld(t, 3)
		w.sendSteadily(0, 307, c.pause)
		w.fault.cut = loseFirst(func(_, _ int, h *wire.Header) bool { return h.Kind == wire.KindStream })
		w.sendSteadily(0, 1, 0)
		w.within(c.repair)

		// Now the network is known to lose datagrams, so the announcement is repeated.
		w.sendSteadily(0, 7, c.pause)
		until := w.now + 2.5e6
		w.fault.cut = func(int, int, *wire.Header) bool { return w.now < until }
		w.sendSteadily(0, 1, 0)
		w.within(3.5e6)
	}
}

func TestLongMessageInSteadyLoadIsStableSoon(t *testing.T) {
	for _, members := range []int{3, smallGroup + 1} {
		w := newSteadyWorld(t, members)
		for range 10 {
			w.sendSteadily(1, 13, 3e6)
			w.nodes[1].send(wire.Agreed, payload(1000, w.rng.Uint64()))
			w.run(4.5e6, nil)
			if sn := &w.nodes[1].s.sender; sn.stableMark.data != sn.data {
				t.Fatalf("%d members: not stable after twice Timers.Ack", members)
			}
		}
	}
}

func TestFirstOutageAtTheEndOfSteadyLoadIsRepairedSoon(t *testing.T) {
	w := newSteadyWorld(t, 3)
	w.sendSteadily(0, 307, 1e6)
	until := w.now + 2.5e6
	w.fault.cut = func(int, int, *wire.Header) bool { return w.now < until }
	w.sendSteadily(0, 1, 0)
	w.within(6.5e6)
}

func TestRequestedAcksAreNotLazy(t *testing.T) {
	for _, members := range []int{3, smallGroup + 1} {
		w := newSteadyWorld(t, members)
		for round := range 10 {
			n := w.nodes[round%2]
			w.sendSteadily(n.i, 13, 3e6)
			n.s.RequestAcks(w.now)
			w.sendSteadily(n.i, 1, 4.5e6)
			if !n.s.AllStable() {
				t.Fatalf("%d members, round %d: not stable after twice Timers.Ack", members, round)
			}
		}
	}
}

func TestLateReleaseOfLongMessageIsReportedSoon(t *testing.T) {
	w := newSteadyWorld(t, 3)
	sender, slow := w.nodes[1], w.nodes[2]
	for round := range 10 {
		w.sendSteadily(1, 13, 3e6)
		slow.asleep = true
		sender.send(wire.Agreed, payload(1000, w.rng.Uint64()))
		w.sendSteadily(1, 3, 3e6)
		slow.asleep = false
		w.sendSteadily(1, 1, 2.5e6)
		if s := sender.s; s.leastReleased < s.lastFragment {
			t.Fatalf("round %d: the sender does not know of the release after Timers.Ack", round)
		}
	}
}
