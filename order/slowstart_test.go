package order

import (
	"testing"

	"stampede/wire"
)

// burst lets a member send so many datagrams after a silence, and returns how many of them have left at once.
func (w *world) burst(datagrams int) int {
	w.run(200_000_000, nil)
	n := w.nodes[1]
	before := n.s.sender.data.Datagrams
	for range datagrams {
		n.send(wire.Agreed, make([]byte, n.s.cfg.Datagram))
	}
	for n.pass(); n.s.Deadline() <= w.now; {
		n.pass()
	}
	return int(n.s.sender.data.Datagrams - before)
}

func TestSlowStart(t *testing.T) {
	const share = 300
	for _, c := range []struct {
		name   string
		before func(*world)
		want   int
	}{
		{"the first burst", func(*world) {}, share / 4},
		{"after light load", func(w *world) {
			for range 20 {
				w.burst(20)
			}
		}, share / 4},
		{"after a burst that the network has carried", func(w *world) { w.burst(2 * share) }, share},
		{"after congestion", func(w *world) {
			w.burst(2 * share)
			w.run(100_000_000, nil)
			for _, n := range w.nodes {
				n.limitWindow(30)
			}
			w.run(2*limitMemory, nil)
		}, share / 4},
		{"on a long path", func(w *world) { w.fault.delay = 20_000_000 }, share},
		{"with a fixed window", func(w *world) { w.nodes[1].s.flow.SetFixedWindow(true) }, share},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, 1, shape{members: 4, window: 4 * share, history: 4 * share, arena: 16 << 20})
			c.before(w)
			if got := w.burst(share); got != c.want {
				t.Errorf("%d datagrams have left at once, want %d", got, c.want)
			}
		})
	}
}

func TestShortDatagramsDoNotUseUpSlowStart(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, datagram: 1400, window: 1000, history: 1000})
	w.fault.cut = func(from, to int, _ *wire.Header) bool { return from == 2 }
	n := w.nodes[1]
	for range 300 {
		n.send(wire.Agreed, make([]byte, 64))
		w.run(1_000_000, nil)
	}
	if c := &n.s.Counters; c.SentData != 300 || c.CreditWait > 0 {
		t.Errorf("%d datagrams were sent, and %d steps have waited", c.SentData, c.CreditWait)
	}
}
