package sim

import "stampede/internal/protocol/core"

// A pass of a node takes the same time whatever it does. So that worlds have the short steps and the repeated receives of
// package evs all the same, a node tells package core the times that a host of its speed would measure. Fast nodes then
// take 800 datagrams of a flood in a step, and slow ones 64.

// hasTinyWindow reports whether the node's window is too small for the product's shortest step. Most random worlds have
// such windows. There, a step may be a single datagram, and sending is slower by as much as the window is smaller.
func (n *node) hasTinyWindow() bool { return n.set.Window < 64 }

// sendTime is the time in ns that the node reports for sending one datagram: 0.5 to 8 µs, unless its window is tiny.
func (n *node) sendTime() int64 {
	const usualWindow = 1024
	if n.hasTinyWindow() {
		return n.cost / 4 * usualWindow / n.set.Window
	}
	return n.cost / 4
}

// receiveTime is the time in ns that the node reports for receiving one datagram.
func (n *node) receiveTime() int64 { return n.cost / 8 }

// drain receives once, and again for as long as package core asks for it. It returns the time that the node reports.
func (w *world) drain(n *node, now int64) (took int64) {
	for {
		count := w.receive(n, now)
		took += int64(count) * n.receiveTime()
		needsDrain := count == core.ArrivalsPerPass // All arrivals are single datagrams.
		if !needsDrain || took >= core.DrainTime || n.queue.HasNews() || w.failure != nil {
			return took
		}
		w.coverage.Drains++
		overwrite(n.scratch)
	}
}

// beginStep begins a step.
func (n *node) beginStep() {
	if n.hasTinyWindow() {
		n.queue.Limit.Least = 1
	}
	n.queue.Limit.Begin()
}

// endStep ends a step that has sent so many datagrams. It reports whether the next pass is due at once.
func (w *world) endStep(n *node, receiving int64, sent int) (again bool) {
	again = n.queue.Limit.End()
	n.queue.Limit.NotePass(core.PassTimes{Receive: receiving, Step: int64(sent) * n.sendTime()})
	if again {
		w.coverage.ShortSteps++
	}
	return again
}
