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

func TestAnAckThatOvertakesAHandOffKeepsTheLimit(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[0].s.window.limit = congestion.Limit{Window: 30}
	w.run(100_000_000, nil)
	s, afterHandOff := w.nodes[1].s, wire.Ack{Sent: w.now}
	s.handleAck(w.now, 0, &wire.Header{}, afterHandOff.AppendTo(nil))
	if s.window.limit.Window != 30 || s.Counters.Invalid > 0 {
		t.Errorf("%+v, %d invalid datagrams", s.window.limit, s.Counters.Invalid)
	}
}

func TestLossesOfIdleTimesDoNotLimitAFlood(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[2].s.requests.losses.losses = losses{100, 100}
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

func TestLateDatagramsAreNoLosses(t *testing.T) {
	const trip = 1000
	for late, want := range map[int64]losses{trip / 4: {1, 1}, trip: {10, 10}} {
		var l lossCounter
		var st stream
		st.init(0, 64)
		for now := int64(0); st.high < 10; now += 2 * trip {
			st.high++
			st.slot(st.high).markMissing(st.high, now)
			l.count(now, &st, trip)
			l.noteArrival(now+late, st.slot(st.high))
			st.store(st.high, &wire.Header{}, nil, nil, nil)
		}
		if l.losses != want {
			t.Errorf("ten datagrams came %d ns late: counted %v, want %v", late, l.losses, want)
		}
	}
}
