package member

import (
	"stampede/batch"
	"stampede/wire"
)

// leaving is the state of an orderly departure. A processor that leaves sends what is in its queue,
// hands over the role of the sequencer, and waits until all members hold what it
// has sent. Then it sends Leave several times, because Leave is not acknowledged.
type leaving struct {
	*base
	current        *configuration
	outbox         *outbox
	neighbours     *neighbours
	application    *application
	requested      bool
	requestedAt    int64
	next           int64 // time (ns) at which the departing processor next checks whether it may go, or repeats its Leave; never = it is not departing
	handedOver     bool  // whether the departing processor has begun to hand the sequencer's role to another member
	finalAckIssued bool  // whether the departing processor has issued its final acknowledgement, after all messages became stable
	announced      int   // number of times that this processor has sent Leave, which announces its departure
	done           bool
}

const (
	// leaveLimit is how long, in ns, a processor that leaves waits for the
	// others.
	leaveLimit = 2_000_000_000
	// leaveTimes is the number of Leaves that a processor sends. If a fifth of all datagrams is
	// lost, all Leaves are lost in 1 of 3,000 cases. The others then wait for
	// FailureTimeout.
	leaveTimes = 5
)

// Leave begins to leave the cluster. Left reports when it is done.
func (l *leaving) Leave(now int64) {
	if !l.requested {
		l.requested, l.requestedAt, l.next = true, now, now
	}
}

// Left reports whether the processor has left the cluster, and may be closed.
func (l *leaving) Left() bool { return l.done }

// step does the next step of leaving, if Leave was called. It returns true if it has sent a Leave:
// then this processor takes part in nothing more.
func (l *leaving) step(now int64, q Source, out *batch.SendBatch) (gone bool) {
	if !l.requested || l.done {
		return false
	}
	if l.announced == 0 && !l.finish(now, q) {
		l.next = now + l.reviewInterval()
		return false
	}
	if l.announced > 0 && now < l.next {
		return false
	}
	l.outbox.send(wire.KindLeave, &wire.Leave{Incarnation: l.cfg.Self.Incarnation}, out, l.neighbours.everyone()...)
	l.announced++
	l.next = now + l.cfg.JoinInterval/2
	if l.announced >= leaveTimes || len(l.neighbours.list) == 0 {
		l.done, l.next = true, never
	}
	return true
}

// finish does the next thing that the others still need from this processor. It returns true when
// they need nothing more, or after leaveLimit.
func (l *leaving) finish(now int64, q Source) bool {
	s := l.current.session
	if now-l.requestedAt > leaveLimit || s == nil || len(s.Members()) == 1 && l.phase == operating {
		return true
	}
	if l.phase != operating {
		return false
	}
	if _, backlog := q.Take(nil); backlog > 0 || l.application.isBehind() {
		return false
	}
	if !l.handedOver && s.Sequencer() == l.cfg.Self.ID {
		l.handedOver = s.HandOff(l.current.successor(l.cfg.Self.ID))
		return false
	}
	if !s.AllStable() {
		s.RequestAcks(now)
		l.finalAckIssued = false
		return false
	}
	if !l.finalAckIssued {
		l.finalAckIssued = true
		s.Acknowledge()
		return false
	}
	return true
}
