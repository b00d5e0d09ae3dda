package order

import (
	"testing"

	"stampede/wire"
)

// Two members miss hundreds of datagrams of four senders, and catch up together. The tests of schedule and audienceOf
// set their inputs by hand; this one checks that a session provides them.
func TestCatchingUpAfterAnOutageSparesTheOthers(t *testing.T) {
	const senders, each = 4, 100
	w := newWorld(t, 1, shape{members: senders + 2, window: 1000, history: 2000})
	w.fault.cut = func(_, to int, _ *wire.Header) bool { return to >= senders }
	for range each {
		for _, n := range w.nodes[:senders] {
			n.s.flow.SetFixedWindow(true)
			n.send(wire.FIFO, make([]byte, 500))
		}
		w.run(500_000, nil)
	}
	returned := w.now
	unwanted := 0
	w.fault.cut = func(from, to int, h *wire.Header) bool {
		// With its stamps, the sequencer has over a third of the traffic, so it may answer to all.
		if from != 0 && to < senders && h.Kind == wire.KindStream && h.Seq < each/2 {
			unwanted++
		}
		return false
	}
	w.within(5_000_000_000)
	if unwanted > 0 {
		t.Errorf("%d old datagrams went to members that had them", unwanted)
	}
	s := &w.nodes[senders].s.streams[1].schedule
	if !s.behind || s.answeredAt <= returned || s.answerTime == 0 {
		t.Errorf("the schedule has not noticed the backlog and its answers: %+v", *s)
	}

	caughtUp := w.now
	w.fault.cut = loseFirst(func(from, to int, h *wire.Header) bool {
		return from == 1 && to == senders && h.Kind == wire.KindStream
	})
	w.nodes[1].send(wire.FIFO, make([]byte, 500))
	w.nodes[1].send(wire.FIFO, make([]byte, 500))
	w.within(5_000_000_000)
	if s.behind || s.answeredAt <= caughtUp {
		t.Errorf("a later loss is not treated as a single one: %+v", *s)
	}
}
