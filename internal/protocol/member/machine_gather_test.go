package member

import (
	"slices"
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// TestGatherAnswersAllRequests: another processor asks for more datagrams of the old configuration
// than one step sends. The others must follow at once, and not with the next Join.
func TestGatherAnswersAllRequests(t *testing.T) {
	const datagrams = 300
	mem := newMemory()
	m := New(Config{Self: wire.Member{ID: 1, Incarnation: 5}, Datagram: 1000, MaxMessage: 1 << 10, Window: 1000, History: 1000}, mem, 1)
	*m.current = configurationOfTwo(8, mem)
	m.hearing.startedAt = 1
	m.enter(1, gathering)
	q, now := queueOf(slices.Repeat([][]byte{{byte(wire.FramePadding)}}, datagrams)...), int64(ms)
	m.Step(now, q, new(batch.SendBatch))
	m.current.session.Freeze()

	body := (&wire.Nack{Ranges: []wire.Range{{Stream: 1, Asked: 1, First: 1, Count: datagrams, Tries: 1}}}).AppendTo(make([]byte, wire.HeaderBytes))
	m.current.session.Receive(now, &wire.Header{Kind: wire.KindNack, Sender: 2}, body, there, nil)
	end := now + ms
	for ; now < end; now = max(now+1, m.Deadline()) {
		m.Step(now, q, new(batch.SendBatch))
	}
	if n := m.current.session.Counters.Retransmits; n != datagrams {
		t.Errorf("%d of %d datagrams were sent within a ms", n, datagrams)
	}
}
