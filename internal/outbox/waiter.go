package outbox

import (
	"context"
	"slices"

	"stampede/internal/protocol/slowreader"
)

// waiter is a goroutine that waits for the loop.
type waiter struct {
	ch       chan error // gets the result of the blocked call's wait: nil to go on, or the error to return
	sender   *Sender
	yields   bool // whether the sender waits although the queue has room
	size     int  // length of the message that waits for room
	reserved bool // whether core.Room keeps room for that message
	call     slowreader.Call
}

// await blocks until the loop wakes the waiter, or ctx ends.
func (s *Sender) await(ctx context.Context, w *waiter) error {
	if !s.owner.BeginWait(w.call.FollowsFailure && ctx.Err() == nil) {
		s.queue.cancel(w)
		return ErrWouldBlock
	}
	select {
	case err := <-w.ch:
		s.queue.put(w, err)
		return err
	case <-ctx.Done():
		s.queue.cancel(w)
		return ctx.Err()
	}
}

// wait registers a sender that waits for room. The lock is held.
func (o *Queue) wait(s *Sender, size int) *waiter {
	w := o.waiter(s)
	w.size = size
	o.waiting = append(o.waiting, w)
	return w
}

// waiter returns a waiter that is not in use. The lock is held.
func (o *Queue) waiter(s *Sender) *waiter {
	if len(o.idle) == 0 {
		o.idle = append(o.idle, &waiter{ch: make(chan error, 1)})
	}
	last := len(o.idle) - 1
	w := o.idle[last]
	o.idle = o.idle[:last]
	*w = waiter{ch: w.ch, sender: s, call: s.caller.Begin(o.last, s.owner.Received())}
	return w
}

// put takes back a waiter whose wait has ended with a result. If that is nil, the sender's next attempt ends its reservation.
func (o *Queue) put(w *waiter, result error) {
	o.mu.Lock()
	if w.reserved && result != nil {
		o.room.EndReservation(w.size)
	}
	o.recycle(w)
	o.mu.Unlock()
}

// recycle adds a waiter to the free list. The lock is held.
func (o *Queue) recycle(w *waiter) {
	w.sender = nil // The list must not keep a closed handle in memory.
	o.idle = append(o.idle, w)
}

// cancel ends a wait whose context has ended.
func (o *Queue) cancel(w *waiter) {
	o.mu.Lock()
	defer o.mu.Unlock()
	waits := false
	for _, list := range []*[]*waiter{&o.waiting, &o.flushing} {
		if i := slices.Index(*list, w); i >= 0 {
			*list = slices.Delete(*list, i, i+1)
			waits = true
		}
	}
	w.sender.caller.Cancel(&w.call, o.passAt)
	if !waits {
		<-w.ch // the loop has woken it meanwhile
	}
	if w.reserved {
		o.room.EndReservation(w.size)
	}
	o.recycle(w)
}

// endWaits ends the waits in list for which over returns true, with the error that it
// returns. It returns the others.
func endWaits(list []*waiter, over func(*waiter) (error, bool)) []*waiter {
	return slices.DeleteFunc(list, func(w *waiter) bool {
		err, ends := over(w)
		if ends {
			w.ch <- err
		}
		return ends
	})
}

// wakeWaiting ends waits, as AfterPass says, and returns how many are left. The lock is
// held.
func (o *Queue) wakeWaiting(ordered uint64) int {
	if len(o.waiting)+len(o.flushing) == 0 {
		return 0
	}
	o.waiting = endWaits(o.waiting, func(w *waiter) (error, bool) {
		if w.reserved || w.yields && (w.call.Behind <= o.queue.Sent() || !o.yields(w.sender, o.useful*2/3)) {
			return nil, true
		}
		err := o.checkStuck(w)
		return err, err != nil
	})
	o.flushing = endWaits(o.flushing, func(w *waiter) (error, bool) {
		if w.call.Behind <= ordered {
			return nil, true
		}
		err := o.checkStuck(w)
		return err, err != nil
	})
	return len(o.waiting) + len(o.flushing)
}

// checkStuck advances a waiting call, and returns ErrWouldBlock if that must fail. The lock is held.
func (o *Queue) checkStuck(w *waiter) error {
	s := w.sender
	now := slowreader.Progress{At: o.passAt, Received: s.owner.Received(), Accepted: o.last, Sent: o.taken}
	reader, facts := s.owner.Reader(o.blockedByApp)
	switch s.caller.Check(&w.call, reader, now, facts) {
	case slowreader.Fails:
		return ErrWouldBlock
	case slowreader.Relieved:
		o.relievedAt = now.At
	}
	return nil
}
