package member_test

import (
	"cmp"
	"testing"

	"stampede/wire"
)

// TestRestFollowsTheShortestTimeout: one member's failure timeout changes while the configuration runs. The
// others adapt their heartbeats, and nobody is suspected, although they may just have begun a long silence.
func TestRestFollowsTheShortestTimeout(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.detect = 10_000 * ms
	w.start(0, 1, 2)
	w.meet(0, 1, 2)
	gathers := w.nodes[2].Counters.Gathers
	for _, c := range []struct{ timeout, interval int64 }{{10_000, 875}, {100, 20}, {3000, 375}, {1000, 125}} {
		w.nodes[2].SetTimes(w.now, c.timeout*ms, 20*ms, 20*ms, 50*ms)
		w.run(1500*ms, nil)
		got := 0
		for _, n := range w.count(0, 20*c.interval*ms) {
			got += n
		}
		if got < 19 || got > 24 {
			t.Errorf("timeout %d ms: %d datagrams in 20 intervals of %d ms", c.timeout, got, c.interval)
		}
	}
	if w.nodes[2].Counters.Gathers != gathers {
		t.Error("a change of the timeout has ended the configuration")
	}
}

// TestLoneProcessorSleepsUntilItsNextBeacon: the default failure timeout is too short for members to rest.
func TestLoneProcessorSleepsUntilItsNextBeacon(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.start(0)
	w.meet(0)
	last := w.now
	w.tape = func(_ int, kind wire.Kind, _ []byte) {
		if kind != wire.KindBeacon {
			return
		}
		if w.now-last > 151*ms {
			t.Errorf("no Beacon for %d ms", (w.now-last)/ms)
		}
		last = w.now
	}
	w.run(1000*ms, nil)
	for range 10 {
		before := last
		w.run(w.nodes[0].Deadline()-w.now, nil)
		if last == before || w.nodes[0].Deadline() != last+150*ms {
			t.Fatalf("the processor runs at %d ns, and next at %d, after a Beacon at %d", w.now, w.nodes[0].Deadline(), last)
		}
	}
}

// TestLoneProcessorsMeetAsSoonAsWithoutRest cuts two processors apart for various times. It measures from the first
// datagram after the cut, because the Beacons keep their interval, but not their phase.
func TestLoneProcessorsMeetAsSoonAsWithoutRest(t *testing.T) {
	slowest := func(awake bool) (longest int64) {
		for cut := int64(800 * ms); cut < 2000*ms; cut += 37 * ms {
			w := newWorld(t, uint64(cut), 2)
			w.awake = awake
			w.start(0, 1)
			w.meet(0, 1)
			w.split(true, []int{0}, []int{1})
			w.run(cut, nil)
			if cut > 1500*ms && w.nodes[0].Rests() == awake {
				t.Fatalf("after a cut of %d ms, Rests returns %v", cut/ms, awake)
			}
			w.split(false, []int{0}, []int{1})
			var first int64
			w.tape = func(int, wire.Kind, []byte) { first = cmp.Or(first, w.now) }
			w.meet(0, 1)
			longest = max(longest, w.now-first)
		}
		return longest
	}
	const slack = 1 * ms // for the random delays of the network
	got, want := slowest(false), slowest(true)
	if got > want+slack {
		t.Errorf("they meet after %d ms, and without rest after %d", got/ms, want/ms)
	}
}
