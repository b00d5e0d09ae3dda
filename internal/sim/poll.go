package sim

import "math"

// deliverEarly delivers what has arrived ahead of the step, as evs.Handle.Poll does, and reports whether it
// has put the step off.
func (w *world) deliverEarly(n *node, now int64) bool {
	if n.stepIsDue(w.Now) || !n.core.Advance(now) {
		return false
	}
	w.coverage.Advances++
	w.postponeStep(n)
	overwrite(n.scratch)
	return true
}

// emit sends what is in the queue ahead of the step, as evs.Handle.Poll does, and reports whether the step can wait.
func (w *world) emit(n *node, now int64) bool {
	if n.queue.Backlog() == 0 { // Poll, too, emits only after the program has sent
		return false
	}
	out, stepCanWait := n.core.Emit(now, n.queue)
	if len(out.Trains) > 0 {
		w.coverage.Emits++
		w.transmit(n, out, math.MaxInt)
	}
	return stepCanWait
}

// postponeStep delivers without a step. The step follows after settings.Think, or when something else wakes the node.
func (w *world) postponeStep(n *node) {
	w.takeEvents(n)
	if n.stepAt == 0 {
		n.stepAt = w.Now + int64(n.set.Think)
	}
	w.wake(n, n.stepAt)
}

// stepIsDue reports whether the step was postponed until the world's time now, or an earlier one.
func (n *node) stepIsDue(now int64) bool { return n.stepAt != 0 && now >= n.stepAt }
