package order

import (
	"testing"

	"stampede/internal/protocol/congestion"
	"stampede/wire"
)

func TestALimitSurvivesAHandOffAndExpiresWithoutLoad(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[0].s.window.limit = congestion.Limit{Window: 30}
	w.run(100_000_000, nil)
	w.handOff(20)
	for _, want := range []int{10, 200} {
		w.run(limitMemory*3/4, nil)
		if got := w.nodes[2].s.members[2].share; got != want {
			t.Errorf("share %d at %d ns, want %d", got, w.now, want)
		}
	}
}

func TestLossesOfIdleTimesDoNotLimitAFlood(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[2].s.requests.losses = losses{100, 100}
	for range 30 {
		for range 200 {
			w.nodes[0].send(wire.Agreed, make([]byte, 500))
		}
		w.nodes[2].s.requests.losses.datagrams++
		if w.run(2_000_000, nil); w.nodes[0].s.window.isLimited() {
			t.Fatalf("%+v", w.nodes[0].s.window.limit)
		}
	}
	if w.nodes[0].s.prober.round < 5 {
		t.Error("the flood was not measured")
	}
}
