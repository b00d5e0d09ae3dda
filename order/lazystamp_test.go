package order

import (
	"testing"

	"stampede/wire"
)

// pause runs the world for ns. Unlike run, it does not go on to the next event.
func (w *world) pause(ns int64) {
	w.run(ns, func() bool {
		w.nodes[0].due = true
		return false
	})
}

// converse runs n rounds of 0.6 ms, in which one member sends an AGREED request, and each other one an UNORDERED reply.
func (w *world) converse(caller, n int) {
	for range n {
		w.nodes[caller].send(wire.Agreed, []byte("request"))
		w.pause(200e3)
		for _, other := range w.nodes {
			if other.i != caller {
				other.send(wire.Unordered, []byte("reply"))
				w.pause(400e3 / int64(len(w.nodes)-1))
			}
		}
	}
}

// newLazyWorld returns a world whose load has made stamps lazy, and in which nothing waits for one.
func newLazyWorld(t *testing.T, members int) *world {
	w := newSteadyWorld(t, members)
	w.run(200e6, nil) // Heartbeats measure the round trips.
	w.converse(0, 100)
	w.sendSteadily(0, 2, 300e3)
	return w
}

func (w *world) sentDatagrams() (sum uint64) {
	for _, n := range w.nodes {
		sum += n.s.Counters.Sent + n.s.Counters.SentAcks
	}
	return sum
}

func (n *node) isOrdered() bool { return !n.due && n.s.Ordered() == n.s.LastSent() }

func TestUnorderedRepliesNeedNoDatagramsOfStamps(t *testing.T) {
	for _, c := range []struct{ members, caller, want int }{{3, 0, 3}, {3, 1, 4}, {5, 0, 5}, {5, 1, 6}} {
		const rounds = 500
		w := newLazyWorld(t, c.members)
		before := w.sentDatagrams()
		w.converse(c.caller, rounds)
		if got := float64(w.sentDatagrams()-before) / rounds; got > float64(c.want)+0.3 {
			t.Errorf("%+v: %.2f datagrams for each round", c, got)
		}
		w.within(1e6)
	}
}

func TestLazyStampComesInTime(t *testing.T) {
	const prompt = 400e3
	for name, c := range map[string]struct {
		then   func(*node)
		within int64
	}{
		"nothing follows":  {func(*node) {}, 1e6},
		"it is requested":  {func(n *node) { n.s.RequestStamps() }, prompt},
		"the role moves":   {func(n *node) { n.w.nodes[0].s.HandOff(n.s.ids[2]) }, prompt},
		"AGREED follows":   {func(n *node) { n.send(wire.Agreed, nil) }, prompt},
		"fragments follow": {func(n *node) { n.send(wire.Unordered, payload(1000, 1)) }, prompt},
	} {
		w := newLazyWorld(t, 3)
		n := w.nodes[1]
		n.send(wire.Unordered, []byte("last"))
		w.within(prompt)
		if !w.nodes[0].s.stamper.lazy {
			t.Fatalf("%s: the stamp is not lazy", name)
		}
		began := w.now
		c.then(n)
		if !w.run(10e6, n.isOrdered) || w.now-began > c.within+100e3 {
			t.Errorf("%s: the stamp took %d µs", name, (w.now-began)/1000)
		}
	}
}

func TestLossOfDatagramWithLazyStampIsRepairedSoon(t *testing.T) {
	for _, c := range []struct {
		loser  int
		repair int64
	}{{0, 2.5e6}, {2, 1.5e6}} {
		w := newLazyWorld(t, 3)
		w.fault.cut = loseFirst(func(from, to int, h *wire.Header) bool {
			return from == 1 && to == c.loser && h.Kind == wire.KindStream
		})
		w.nodes[1].send(wire.Unordered, []byte("last"))
		w.within(c.repair)
	}
}

func TestStampsAreNotLazyAfterLoss(t *testing.T) {
	w := newLazyWorld(t, 3)
	w.fault.cut = loseFirst(func(from, _ int, h *wire.Header) bool { return from == 0 && h.Kind == wire.KindStream })
	w.converse(0, 100)
	w.nodes[1].send(wire.Unordered, []byte("last"))
	w.within(400e3)
	if w.nodes[0].s.stamper.lazy {
		t.Error("the stamp is lazy")
	}
}

func TestLazyStampDoesNotDelayTheRepairOfALaterMessage(t *testing.T) {
	w := newLazyWorld(t, 3)
	w.nodes[1].send(wire.Unordered, []byte("lazy"))
	w.pause(20e3)
	until := w.now + 50e3
	w.fault.cut = func(int, int, *wire.Header) bool { return w.now < until }
	w.nodes[1].send(wire.Agreed, []byte("lost"))
	w.within(1.6e6)
}
