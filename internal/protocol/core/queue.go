package core

import "stampede/batch"

// Queue is the send queue of a processor. It implements member.Source, and knows when the
// loop has something to do that nothing else wakes it for:
//
//   - The queue was empty in the last pass, and has got a message: see NoteAppended.
//   - The queue held datagrams back for want of memory, and has got memory: see Release.
//   - A step has left a part of a flood in the queue: see StepLimit.End.
//
// Queue is not safe for concurrent use.
type Queue struct {
	*batch.Queue
	announcements
	empty   bool
	held    bool
	light   bool // whether a message has found the queue empty since the last Take
	flooded bool // whether a sender has found the queue full since it was last empty

	// Limit is used only by Take. So the goroutine that calls Take needs no lock for it.
	Limit StepLimit
}

// NewQueue is batch.NewQueue.
func NewQueue(c batch.PackerConfig, a *batch.Arena) (*Queue, error) {
	q, err := batch.NewQueue(c, a)
	return &Queue{Queue: q}, err
}

// NoteFull must be called when a sender is refused, or must wait, because the queue is full. Until the queue is empty, it
// then holds a flood. A burst that fits the queue is none, and leaves in one step, because it would arrive later in several.
func (q *Queue) NoteFull() { q.flooded = true }

// Take implements member.Source. Of a flood, it returns only what Limit allows.
func (q *Queue) Take(dst []batch.Datagram) (n, backlog int) {
	allowed := len(dst)
	if q.flooded {
		allowed = q.Limit.allowed(allowed)
	}
	n, backlog = q.take(dst[:allowed])
	q.flooded = q.flooded && backlog > 0
	limited := n == allowed && n < len(dst) && backlog > 0
	q.Limit.noteTaken(n, limited)
	if limited && n+backlog <= len(dst) {
		return n, 0 // The rest waits only for the next pass. The other members would take a backlog for a lack of credit.
	}
	return n, backlog
}

// take is Take without the limit.
func (q *Queue) take(dst []batch.Datagram) (n, backlog int) {
	n, backlog = q.Queue.Take(dst)
	for len(q.waiting) > 0 && n < len(dst) && q.appendWaiting() { // now there is room for announcements
		var more int
		more, backlog = q.Queue.Take(dst[n:])
		n += more
	}
	q.tookBarrier = false
	for len(q.barriers) > 0 && q.barriers[0] <= q.Sent() {
		q.barriers = q.barriers[1:]
		q.tookBarrier = true
	}
	backlog += len(q.waiting)
	q.light = false
	q.empty = backlog == 0
	if n < len(dst) { // otherwise the rest waits for credit, and the protocol knows when that comes
		q.held = backlog > 0
	}
	return n, backlog
}

// ResumesFlood tells package order whether the present step goes on with a flood that Limit has interrupted.
func (q *Queue) ResumesFlood() bool { return q.Limit.active && q.Limit.resumes }

// TookBarrier tells package order whether the last call of Take has returned an announcement with Barrier set.
func (q *Queue) TookBarrier() bool { return q.tookBarrier }

// NoteAppended must be called after each message that was appended or lent. It reports whether
// the loop must be woken for it.
func (q *Queue) NoteAppended() bool {
	wake := q.empty
	q.empty = false
	q.light = q.light || wake
	return wake
}

// HasLightMessage reports whether a light message is waiting: the queue has got messages since a step left it empty, and they are not a flood.
func (q *Queue) HasLightMessage() bool { return q.light && !q.flooded }

// HoldsBack reports whether datagrams wait for memory, which Release brings.
func (q *Queue) HoldsBack() bool { return q.held }

// Release gives back datagrams that Core.Returned has returned. It appends the loans that
// have ended to ended, and reports whether the next pass is due at once.
func (q *Queue) Release(returned []batch.Datagram, ended []*batch.Loan) (_ []*batch.Loan, wake bool) {
	for i := range returned {
		q.Queue.Release(&returned[i])
	}
	before := len(ended)
	ended = q.Ended(ended)
	if len(returned) > 0 || len(ended) > before { // otherwise nothing was freed
		wake, q.held = q.held, false
	}
	return ended, wake
}
