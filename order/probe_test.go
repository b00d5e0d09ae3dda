package order

import (
	"testing"

	"stampede/internal/protocol/flow"
	"stampede/wire"
)

func TestALimitSurvivesAHandOffAndExpiresWithoutLoad(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[0].limitWindow(30)
	w.run(100_000_000, nil)
	w.handOff(20)
	for _, want := range []int{10, 200} {
		w.run(limitMemory*3/4, nil)
		if got := w.nodes[2].share(); got != want {
			t.Errorf("share %d at %d ns, want %d", got, w.now, want)
		}
	}
}

func TestAnAckThatOvertakesAHandOffKeepsTheLimit(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[0].limitWindow(30)
	w.run(100_000_000, nil)
	s, afterHandOff := w.nodes[1].s, wire.Ack{Sent: w.now}
	s.handleAck(w.now, 0, &wire.Header{}, afterHandOff.AppendTo(nil))
	if s.flow.State(w.now).Window != 30 || s.Counters.Invalid > 0 {
		t.Errorf("%+v, %d invalid datagrams", s.Flow(), s.Counters.Invalid)
	}
}

func TestLossesOfIdleTimesDoNotLimitAFlood(t *testing.T) {
	w := newWorld(t, 1, shape{members: 3, window: 600, history: 600})
	w.nodes[2].s.flow.Traffic.Losses = flow.Losses{Datagrams: 100, Gaps: 100}
	answers := 0
	w.fault.cut = func(from, to int, h *wire.Header) bool { // only answers go to the sequencer alone
		if from == 2 && h.Kind == wire.KindAck {
			answers += 1 - 2*to
		}
		return false
	}
	for range 30 {
		for range 200 {
			w.nodes[0].send(wire.Agreed, make([]byte, 500))
		}
		w.nodes[2].s.flow.Traffic.Losses.Datagrams++
		if w.run(2_000_000, nil); w.nodes[0].s.flow.Congested() {
			t.Fatalf("%+v", w.nodes[0].s.Flow())
		}
	}
	if answers < 5 {
		t.Error("the flood was not measured")
	}
}

func TestLateDatagramsAreNoLosses(t *testing.T) {
	const trip = 1000
	for late, want := range map[int64]flow.Losses{trip / 4: {Datagrams: 1, Gaps: 1}, trip: {Datagrams: 10, Gaps: 10}} {
		l := lossCounter{Losses: new(flow.Losses)}
		var st stream
		st.init(0, 64)
		for now := int64(0); st.high < 10; now += 2 * trip {
			st.high++
			st.slot(st.high).markMissing(st.high, now)
			l.count(now, &st, trip)
			l.noteArrival(now+late, st.slot(st.high))
			st.store(st.high, &wire.Header{}, nil, nil, nil)
		}
		if *l.Losses != want {
			t.Errorf("ten datagrams came %d ns late: counted %v, want %v", late, *l.Losses, want)
		}
	}
}
