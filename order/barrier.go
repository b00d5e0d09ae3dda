package order

import "stampede/batch"

// A barrier is an AGREED message that nothing may overtake at its own sender. The join of a group is one, if the
// program receives the group's messages only from its join on:
//
//	3 → all  [AGREED join] [AGREED request]
//	1 → all  [stamp for both]                  late at 3
//	2 → all  [FIFO reply]                      3 would deliver it before the join, and so drop it
//
// From when a processor sends a barrier until it has delivered it, it delivers all messages in the agreed order.
// The other members know nothing of this. The source marks a barrier as it hands it over, because the processor's own
// UNORDERED messages are delivered in that very step.

// barrierSource is a Source that can have barriers.
type barrierSource interface {
	// TookBarrier reports whether the last call of Take has returned the end of a barrier.
	TookBarrier() bool
}

// take is q.Take, and notes a barrier among the datagrams.
func (s *Session) take(q Source, dst []batch.Datagram) (n, backlog int) {
	n, backlog = q.Take(dst)
	if n == 0 {
		return 0, backlog
	}
	if b, ok := q.(barrierSource); ok && b.TookBarrier() {
		s.delivery.barrier = dst[n-1].LastComplete
	}
	return n, backlog
}

// deliverToBarrier delivers in the agreed order, and lifts the barrier once the cursor has passed it. At the end of the
// regular configuration it lifts it in any case, because all members must deliver the same messages there.
func (dv *delivery) deliverToBarrier() {
	dv.deliverOrdered()
	passed := dv.lastOwn() >= dv.barrier
	switch {
	case dv.phase == endingRegular && !dv.buffers.exhausted:
		dv.barrier = 0
	case dv.phase == running && passed:
		dv.barrier = 0
		for i := range dv.streams {
			dv.retryUnordered(&dv.streams[i])
		}
	}
}
