package admission

import "container/list"

// Ticket is what a Queue knows of a call.
type Ticket[T any] struct {
	Call    T
	Began   int64
	Patient bool // whether the caller never gives up; others may, even without a deadline

	timeout  int64      // time from Began to the deadline; 0 = none
	list     *list.List // the list in which the call waits, or nil
	element  *list.Element
	admitted int64 // time at which the call has left the queue
	ahead    int   // number of calls that were under way at the admission
}

// SetDeadline notes when the caller will give up, unless it is Patient.
func (t *Ticket[T]) SetDeadline(deadline int64) {
	if !t.Patient {
		t.timeout = max(1, deadline-t.Began)
	}
}

// expired reports whether the deadline of the call has passed. Its context may end a moment later.
func (t *Ticket[T]) expired(now int64) bool { return t.timeout != 0 && now-t.Began >= t.timeout }

// moveTo puts the call at the end of a list, or into none.
func (t *Ticket[T]) moveTo(l *list.List) {
	if t.list != nil {
		t.list.Remove(t.element)
	}
	t.list, t.element = l, nil
	if l != nil {
		t.element = l.PushBack(t)
	}
}

// The window of a Queue is the number of calls that may be under way.
const (
	// minWindow is how many calls may be under way in any case, unless callers keep giving up.
	minWindow = 256
	// minRounds is how many of the quickest answers must fit into a timeout for the window to apply before callers
	// give up. The window needs a few round trips to grow, and on slow disks a healthy burst has no time for those.
	minRounds = 32
)

// Queue holds calls that can still be withdrawn. The zero value is empty.
//
// A call is admitted when those under way are likely to be answered in two thirds of its time. Calls go in their order,
// because a backlog after a pause then fails the fewest. But under a lasting overload, the oldest call is always about to
// expire. So while callers keep giving up, calls that would be answered too late are passed over. They go only if no other
// call waits, the newest first. A call without a deadline is delayed by a bounded time at most.
type Queue[T any] struct {
	waiting, passed list.List // the *Ticket[T] of calls that wait in order, and of those passed over; oldest first
	giveUps         giveUps

	flight    int64 // time from the admission to the answer of the last answered call
	answered  int   // number of calls that were answered in that time
	minFlight int64
}

// Len returns the number of calls that wait.
func (q *Queue[T]) Len() int { return q.waiting.Len() + q.passed.Len() }

// Shedding reports whether callers keep giving up.
func (q *Queue[T]) Shedding(now int64) bool { return q.giveUps.persist(now) }

// Push adds a call.
func (q *Queue[T]) Push(t *Ticket[T]) { t.moveTo(&q.waiting) }

// Pop admits and returns the next call, given the number of those under way. It returns nil if none may go now.
// It must be tried again after each Push, answer and give-up.
func (q *Queue[T]) Pop(now int64, underWay int) *Ticket[T] {
	t := q.next(now)
	if t == nil || !q.Fits(now, t, underWay) {
		return nil
	}
	t.Admit(now, underWay)
	return t
}

// Admit notes that a call is on its way. One that need not wait gets there without Push and Pop.
func (t *Ticket[T]) Admit(now int64, underWay int) {
	t.moveTo(nil)
	t.admitted = now
	t.ahead = underWay
}

// Clear removes all calls, and returns them.
func (q *Queue[T]) Clear() (calls []T) {
	for _, l := range []*list.List{&q.passed, &q.waiting} {
		for t := q.ticket(l.Front()); t != nil; t = q.ticket(l.Front()) {
			t.moveTo(nil)
			calls = append(calls, t.Call)
		}
	}
	return calls
}

// NoteAnswer notes the answer to an admitted call, even if its caller has left. Of several at once, the last suffices.
func (q *Queue[T]) NoteAnswer(now int64, t *Ticket[T]) {
	q.flight = max(1, now-t.admitted)
	q.answered = t.ahead + 1
	if q.minFlight == 0 || q.flight < q.minFlight {
		q.minFlight = q.flight
	}
	q.giveUps.noteAnswer(now - t.Began)
}

// NoteGiveUp notes that a caller has left without an answer, and removes its call if that still waits.
func (q *Queue[T]) NoteGiveUp(now int64, t *Ticket[T]) {
	t.moveTo(nil)
	q.giveUps.note(now, now-t.Began)
}

// Fits reports whether the window has room for a call.
func (q *Queue[T]) Fits(now int64, t *Ticket[T], underWay int) bool {
	timeout, atRisk := q.judge(now, t)
	switch {
	case t.expired(now):
		return false
	case underWay == 0 || timeout == 0 || q.flight == 0:
		return true
	case !atRisk && (underWay < minWindow || q.minFlight > timeout/minRounds):
		return true
	}
	expected := float64(q.flight) * float64(underWay) / float64(q.answered)
	return expected < float64(q.minFlight+(timeout-q.minFlight)/3*2)
}

// next returns the call whose turn it is, or nil.
func (q *Queue[T]) next(now int64) *Ticket[T] {
	if t := q.ticket(q.passed.Front()); t != nil && !q.late(now, t) {
		return t
	}
	for t := q.ticket(q.waiting.Front()); t != nil; t = q.ticket(q.waiting.Front()) {
		if !q.late(now, t) {
			return t
		}
		t.moveTo(&q.passed)
	}
	return q.ticket(q.passed.Back())
}

// late reports whether a call is to be passed over.
func (q *Queue[T]) late(now int64, t *Ticket[T]) bool {
	timeout, atRisk := q.judge(now, t)
	return t.expired(now) || atRisk && now-t.Began+q.flight*3/2 > timeout
}

// judge returns the timeout to assume for a call, or 0, and whether callers like its own keep giving up. A caller without
// a deadline is taken for one of those, until it has waited longer than they did.
func (q *Queue[T]) judge(now int64, t *Ticket[T]) (timeout int64, atRisk bool) {
	patience := q.giveUps.patience
	switch {
	case t.Patient || !q.Shedding(now):
		return t.timeout, false
	case t.timeout == 0 && now-t.Began <= patience*9/8:
		return patience, true
	}
	return t.timeout, t.timeout != 0 && t.timeout <= 2*patience
}

func (*Queue[T]) ticket(e *list.Element) *Ticket[T] {
	if e == nil {
		return nil
	}
	return e.Value.(*Ticket[T])
}
