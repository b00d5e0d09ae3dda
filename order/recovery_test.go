package order

import (
	"slices"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// newRecovery returns the recovery of member 1 of 3, after Freeze.
func newRecovery() *recovery {
	w := newWalk(3)
	w.phase = frozen
	return &recovery{
		setup: w.setup, progress: w.progress, members: w.audit.members, streams: w.streams, positions: &w.positions,
		sender: newSender(w), repairs: new(repairs), rtt: newTiming(w), counters: w.counters,
	}
}

// TestRecovery fetches what member 1 lacks in the example in recovery.go.
func TestRecovery(t *testing.T) {
	r := newRecovery()
	crashed := &r.streams[2]
	for _, seq := range []uint64{1, 2, 3, 5} {
		crashed.store(seq, new(wire.Header), make([]byte, wire.HeaderBytes), nil, nil)
	}
	r.union, _ = exampleUnion()
	var out batch.SendBatch
	r.fetch(0, &out)
	for to, b := range datagrams(&out) {
		var request wire.Nack
		request.Parse(b[wire.HeaderBytes:])
		if want := []wire.Range{{Stream: 30, Asked: 20, First: 4, Count: 1}}; to != r.cfg.Addresses[1] || !slices.Equal(request.Ranges, want) {
			t.Errorf("asked %v for %+v, want %+v", to, request.Ranges, want)
		}
	}
	if r.counters.SentNacks != 1 || r.done {
		t.Errorf("%d requests, done: %v", r.counters.SentNacks, r.done)
	}
	crashed.store(4, new(wire.Header), make([]byte, wire.HeaderBytes), nil, nil)
	if r.fetch(1, &out); r.counters.SentNacks != 1 || !r.done {
		t.Errorf("%d requests after the datagram has come, done: %v", r.counters.SentNacks, r.done)
	}
}

// TestRecoveryRequestsInTime lacks several batches, of which one datagram arrives at a time. The next
// request must not wait until the last one counts as lost.
func TestRecoveryRequestsInTime(t *testing.T) {
	r := newRecovery()
	const lacking = 4 * recoveryBatch
	crashed := &r.streams[2]
	crashed.init(2, lacking)
	runs := []wire.Run{{Stream: 2, First: 1, Count: lacking, Holder: r.ids[1]}}
	r.union = &Union{ids: r.ids, streams: [][]span{2: merge(runs)}, runs: [][]wire.Run{2: runs}}
	var out batch.SendBatch
	r.fetch(0, &out)
	for seq := uint64(1); seq <= lacking; seq++ {
		crashed.store(seq, new(wire.Header), make([]byte, wire.HeaderBytes), nil, nil)
		r.fetch(1, &out)
	}
	if want := uint64(lacking / (recoveryBatch / 2)); r.counters.SentNacks != want || !r.done {
		t.Errorf("%d requests, want %d; done: %v", r.counters.SentNacks, want, r.done)
	}
}
