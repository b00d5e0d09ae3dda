package evs

import (
	"stampede/batch"
	"stampede/internal/protocol/groups"
)

// The methods in this file are for handles. If one of them returns a waiter, the queue was full. The waiter was
// registered under the same lock, so no wake-up is missed. The caller waits for it, and tries again.

// append packs a message of h into the queue. If there is no room and wait is false, it returns ErrQueueFull.
func (o *sendQueue) append(h *local, m *batch.Message, parts [][]byte, wait, yield bool) (number uint64, w *waiter, err error) {
	if err := o.lockFor(h, len(m.Keys)); err != nil {
		return 0, nil, err
	}
	if yield && o.yields(h, o.useful) {
		return 0, o.unlockYielding(h), nil
	}
	number, err = o.queue.Append(m, parts)
	w, err = o.unlockAfter(h, number, err, wait, parts)
	return number, w, err
}

// lend is append without a copy. copied is set if the message was so short that it was copied all the same.
func (o *sendQueue) lend(h *local, m *batch.Message, parts [][]byte, yield bool) (number uint64, copied bool, w *waiter, err error) {
	if err := o.lockFor(h, len(m.Keys)); err != nil {
		return 0, false, nil, err
	}
	if yield && o.yields(h, o.useful) {
		return 0, false, o.unlockYielding(h), nil
	}
	loan := o.loan()
	loan.Handle = uint32(h.id)
	number, err = o.queue.Lend(m, parts, loan)
	if copied = loan.Outstanding() == 0; copied {
		o.loans = append(o.loans, loan)
	} else {
		o.lent++
	}
	w, err = o.unlockAfter(h, number, err, true, parts)
	return number, copied, w, err
}

// yields reports whether a blocking send of h should wait although the queue has room. On a congested network, more than
// limit bytes would only delay the messages of other handles. A handle with little in the queue never yields, and neither
// does one that must receive first. The lock is held.
func (o *sendQueue) yields(h *local, limit int) bool {
	return limit > 0 && min(int64(o.queue.Queued()), h.burstBytes) > int64(limit) && h.lastQueued > o.queue.Sent() && !h.full.Load()
}

// noteQueued notes that the queue has accepted a message of h. The lock is held.
func (o *sendQueue) noteQueued(h *local, number uint64, parts [][]byte) {
	if o.useful > 0 {
		if h.lastQueued <= o.queue.Sent() {
			h.burstBytes = 0
		}
		for _, part := range parts {
			h.burstBytes += int64(len(part))
		}
	}
	o.last, h.lastQueued = number, number
}

// unlockYielding registers a sender that yields, and releases the lock.
func (o *sendQueue) unlockYielding(h *local) *waiter {
	defer o.mu.Unlock()
	w := o.wait(h)
	w.yields = true
	return w
}

// flush returns a waiter whose wait ends when all messages so far have their place in the order.
func (o *sendQueue) flush(h *local) (*waiter, error) {
	if err := o.lockFor(h, 0); err != nil {
		return nil, err
	}
	w := o.waiter(h)
	w.number = o.last
	o.flushing = append(o.flushing, w)
	o.mu.Unlock()
	o.mailbox.wake()
	return w, nil
}

// announce queues an announcement of h. sent is false if no message was needed; see core.Queue.Announce.
// A Join that runs at the same time as the closing of its handle is announced before the End, or refused.
func (o *sendQueue) announce(h *local, a *groups.Announcement) (sent bool, w *waiter, err error) {
	o.mu.Lock()
	switch {
	case o.closed, a.Op == groups.Join && h.closed.Load():
		o.mu.Unlock()
		return false, nil, h.gone()
	case a.Op == groups.End && !h.announced:
		o.mu.Unlock()
		return false, nil, nil
	}
	sent, err = o.queue.Announce(a)
	if err == nil && a.Op == groups.Join {
		h.announced = true
	}
	wake := sent && o.noteAppended()
	if err == batch.ErrFull {
		w = o.wait(h)
	}
	o.mu.Unlock()
	if wake {
		o.mailbox.wake()
	}
	return sent, w, err
}

// lockFor checks what core.Queue does not of a message to so many groups, and takes the lock if all is well.
func (o *sendQueue) lockFor(h *local, destinations int) error {
	if destinations > MaxGroups {
		return tooManyGroups("message", destinations, MaxGroups)
	}
	o.mu.Lock()
	if o.closed || h.closed.Load() {
		o.mu.Unlock()
		return h.gone()
	}
	return nil
}

// unlockAfter releases the lock, and returns the error for what core.Queue has said. If the loop has seen the
// queue empty, it wakes the loop or sends the message itself.
func (o *sendQueue) unlockAfter(h *local, number uint64, packed error, wait bool, parts [][]byte) (w *waiter, err error) {
	var wake, single bool
	switch err = packed; err {
	case nil:
		o.noteQueued(h, number, parts)
		wake = o.noteAppended()
		single = wake && o.spacing.noteFirst(o.delays.appended, number) && o.queue.Backlog() == 1
	case batch.ErrFull:
		o.refused++
		err = ErrQueueFull
		if wait {
			w = o.wait(h)
		}
	case batch.ErrTooLarge:
		err = tooLarge(parts, o.maxMessageBytes)
	case batch.ErrGuarantee:
		err = ErrGuarantee
	}
	o.mu.Unlock()
	if single {
		h.turn.send()
	} else if wake {
		o.mailbox.wake()
	}
	return w, err
}

// noteAppended is core.Queue.NoteAppended. The lock is held.
func (o *sendQueue) noteAppended() (wake bool) {
	wake = o.queue.NoteAppended()
	if wake {
		o.delays.appended = o.clock.now()
	}
	return wake
}
