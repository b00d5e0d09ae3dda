package sim

import (
	"stampede/batch"
	"stampede/internal/protocol/core"
)

// A pass of a node takes the same time whatever it does. So that worlds have the short steps and the repeated receives of
// package evs all the same, a node tells package core the times that a host of its speed would measure. Fast nodes then
// take 800 datagrams of a flood in a step, and slow ones 64.

// sendTime is the time in ns that the node reports for sending one datagram: 0.5 to 8 µs.
func (n *node) sendTime() int64 { return n.cost / 4 }

// receiveTime is the time in ns that the node reports for receiving one datagram.
func (n *node) receiveTime() int64 { return n.cost / 8 }

// singles stands for the arrivals of a receive, because the simulated network delivers no trains.
var singles [core.ArrivalsPerPass]batch.Received

// drain receives once, and again for as long as package core asks for it. It returns the time that the node reports.
func (w *world) drain(n *node, now int64) (took int64) {
	for {
		count := w.receive(n, now)
		took += int64(count) * n.receiveTime()
		if w.failure != nil || !core.ReceivesAgain(singles[:count], n.queue.HasLightMessage, func() int64 { return took }) {
			return took
		}
		w.coverage.Drains++
		overwrite(n.scratch)
	}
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

// wideFlood writes a flood into a window that holds several steps. The windows of most random worlds are smaller than the
// shortest step, so that they never reach the step limit.
func (g *generator) wideFlood() {
	g.line("set window 512")
	g.line("set history 512")
	g.line("set congestion off")
	g.line("set datagram 548")
	g.line("set message 2000")
	g.line("set queue 400000")
	g.at(g.time(), "send ID any size 2000 times 500")
}
