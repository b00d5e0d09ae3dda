package member_test

import "testing"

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
