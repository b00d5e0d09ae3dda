package evs

import "slices"

// The copy for a stuck call (see local_stuck_calls.go) must free all that lies before the program's own messages. But long and
// compressed messages are delivered only as far as the reassembly memory reaches. A copy frees that memory, the next
// messages fill it again, and the call would still be stuck. So the loop also copies these messages, until no delivery
// waits for the memory any more.

// copies are the handles whose copy is not finished. Only the loop uses them.
type copies struct {
	list      []unfinishedCopy
	poolWaits uint64 // value of order.Counters.PoolWait after the last pass
}

// unfinishedCopy is a copy that ends at the latest when the program receives, or when its backlog reaches a limit.
type unfinishedCopy struct {
	handle   *local
	received uint64 // result of local.countReceived when the copy began
	maxBytes int
}

// beginCopy copies the backlog of a handle whose call is stuck, and waives the debts for which the call may be waiting.
func (l *loop) beginCopy(h *local, isTrial bool) {
	l.copyForStuckCall(h)
	if isTrial {
		h.inLoop.ledger.WaivePart(l.core.Self().ID, l.cfg.Limits.SendQueueBytes)
		return
	}
	l.waiveCycles(h)
	// What the transport holds at this moment is at most a history, unless it is compressed. The limit stops a copy that
	// would otherwise follow a flood.
	c := unfinishedCopy{handle: h, received: h.countReceived(), maxBytes: h.unreadBytes() + l.cfg.Limits.HistoryBytes}
	l.copies.list = slices.DeleteFunc(l.copies.list, func(old unfinishedCopy) bool { return old.handle == h })
	l.copies.list = append(l.copies.list, c)
}

// continueCopies copies what this pass has delivered to the handles with an unfinished copy.
func (l *loop) continueCopies() {
	s := l.core.Session()
	if s == nil {
		return
	}
	unfinished := l.more || s.Counters.PoolWait != l.copies.poolWaits
	l.copies.poolWaits = s.Counters.PoolWait
	l.copies.list = slices.DeleteFunc(l.copies.list, func(c unfinishedCopy) bool {
		h := c.handle
		if h.closed.Load() || h.countReceived() != c.received {
			return true
		}
		if h.givenBack() < l.handed {
			if c.isAtLimit() {
				return true
			}
			l.copyForStuckCall(h)
			l.waiveCycles(h)
		}
		return !unfinished
	})
}

// copyForStuckCall takes all that waits for the handle out of the memory of the transport.
func (l *loop) copyForStuckCall(h *local) {
	h.reading.Lock()
	defer h.reading.Unlock()
	h.reader.dropReadCopies()
	h.keep(l.handed, l.mem)
	h.inLoop.lag.copied = h.inLoop.last
	h.inLoop.lag.continueUntil = h.inLoop.last
	h.inLoop.ledger.ReduceTo(h.backlog().excess)
	l.debts.checkSoon() // The senders must learn of their new debts together with the release.
}

// hasUnreadCopy reports whether the program has yet to finish with the copy for a stuck call. The loop calls it.
func (h *local) hasUnreadCopy() bool { return h.done.Load() < h.inLoop.lag.copied }

// isAtLimit reports whether the backlog is too long for the copy to go on. A copy that has begun may pass the length at
// which copies end, because it helps only as a whole. But the backlog of an outlet is known only to the outlet.
func (c unfinishedCopy) isAtLimit() bool {
	if c.handle.outlet != nil {
		return !c.handle.measureBacklog().mayGrow
	}
	return c.handle.unreadBytes() > c.maxBytes
}

// unreadBytes returns the bytes that wait for the program.
func (h *local) unreadBytes() int {
	h.reading.Lock()
	defer h.reading.Unlock()
	_, bytes := h.unread()
	return bytes
}
