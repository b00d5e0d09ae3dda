package order

import (
	"net/netip"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/rtt"
	"stampede/wire"
)

// newTiming returns the timing of a processor that has measured a round trip of 1 ms.
func newTiming(w *walk) *timing {
	return &timing{setup: w.setup, Stats: rtt.New(len(w.ids), 1_000_000, false)}
}

func newRequests(w *walk) *requests {
	r := &requests{
		setup: w.setup, members: w.audit.members, streams: w.streams, walk: w, sender: newSender(w), rtt: newTiming(w),
		flow: w.newFlow(0, newTiming(w).Stats), audit: w.audit, counters: w.counters, next: never,
	}
	r.losses.Losses = &r.flow.Traffic.Losses
	return r
}

// TestRequests loses a datagram as in the example in request.go, until the fifth answer comes.
func TestRequests(t *testing.T) {
	w := newWalk(4)
	w.sequencer = 2
	r := newRequests(w)
	lost := &w.streams[3]
	r.noteExisting(0, lost, 1)
	var out batch.SendBatch
	for tries, c := range []struct {
		at    int64 // in µs
		asked wire.ProcessorID
	}{{200, 40}, {2200, 40}, {6200, 20}, {14200, 30}, {22200, 40}} {
		if r.next != c.at*1000 {
			t.Errorf("try %d: due after %d ns, want %d µs", tries, r.next, c.at)
		}
		out.Reset()
		r.requestMissing(r.next-1, &out) // too early
		r.requestMissing(r.next, &out)
		var got []wire.Range
		for _, b := range datagrams(&out) {
			var request wire.Nack
			if v := request.Parse(b[wire.HeaderBytes:]); v != wire.OK {
				t.Fatal(v)
			}
			got = append(got, request.Ranges...)
		}
		if want := []wire.Range{{Stream: 40, Asked: c.asked, First: 1, Count: 1, Tries: uint8(tries)}}; !slices.Equal(got, want) {
			t.Errorf("try %d: asked for %+v, want %+v", tries, got, want)
		}
	}
	lost.store(1, new(wire.Header), nil, nil, nil)
	out.Reset()
	if r.requestMissing(r.next, &out); len(out.Trains) > 0 || r.next != never {
		t.Errorf("asked again after the datagram has come, the next time after %d ns", r.next)
	}
}

func TestOvertakenAcksDoNotDisownLaterDatagrams(t *testing.T) {
	w := newWorld(t, 1, shape{})
	lost := w.nodes[1].s.sender.next
	w.fault.cut = func(_, to int, h *wire.Header) bool {
		return to == 2 && h.Kind == wire.KindStream && h.Sender == 20 && h.Seq == lost
	}
	for range 2 {
		w.nodes[1].send(wire.Unordered, []byte("m"))
		w.run(50_000_000, nil)
	}
	s := w.nodes[2].s
	st := &s.streams[1]
	s.members[1].echo.own = st.gapSeenAt - 1
	s.requests.dropUnsent(st, lost-1)
	if asks := s.requests.dropUnsent(st, lost-1); !asks || s.audit.isolated {
		t.Errorf("asks for a newer Ack: %v, isolated: %v", asks, s.audit.isolated)
	}
}

func TestEachSenderGetsItsOwnRequest(t *testing.T) {
	r := newRequests(newWalk(4))
	for i := 1; i < 4; i++ {
		r.noteExisting(0, &r.streams[i], 1)
	}
	var out batch.SendBatch
	r.requestMissing(r.next, &out)
	var got []netip.AddrPort
	for to, b := range datagrams(&out) {
		got = append(got, to)
		var request wire.Nack
		request.Parse(b[wire.HeaderBytes:])
		if len(request.Ranges) != 1 || r.cfg.Addresses[r.index(request.Ranges[0].Asked)] != to {
			t.Errorf("%v is asked for %+v", to, request.Ranges)
		}
	}
	if want := r.cfg.Addresses[1:]; !slices.Equal(got, want) {
		t.Errorf("the requests go to %v, want %v", got, want)
	}
}

func TestAnswerTimeIsMeasuredUntilTheGapsAreClosed(t *testing.T) {
	r := newRequests(newWalk(3))
	st := &r.streams[2]
	var out batch.SendBatch
	r.noteExisting(0, st, 1)
	r.requestMissing(1*ms, &out)
	r.requestMissing(3*ms, &out)
	r.noteArrival(6*ms, st, 1)
	st.store(1, new(wire.Header), nil, nil, nil)
	r.noteDuplicate(8*ms, st, 1)
	if got := st.schedule.answerTime; got != 5*ms {
		t.Errorf("the answer time is %d ns, but both answers took 5 ms", got)
	}
	r.noteExisting(9*ms, st, 2)
	if got := st.schedule.answerTime; got != 0 {
		t.Errorf("a new gap inherits an answer time of %d ns", got)
	}
}

func TestFalseNumberIsForgottenAfterOneOldRequest(t *testing.T) {
	for ackAt, want := range map[int64]uint64{2 * ms: 1, 20 * ms: 0} {
		r := newRequests(newWalk(3))
		st := &r.streams[2]
		r.noteExisting(0, st, 1)
		r.requestMissing(ms, new(batch.SendBatch))
		r.members[2].echo.own = ms
		r.members[2].echo.received = ackAt
		r.dropUnsent(st, 0)
		if st.high != want {
			t.Errorf("after an Ack at %d ns, %d datagrams seem to exist, want %d", ackAt, st.high, want)
		}
	}
}
