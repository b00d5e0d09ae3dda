package outbox

import (
	"slices"

	"stampede/batch"
	"stampede/internal/protocol/slowreader"
)

// A message to a reader that has no room for it waits at that reader's gate, before it enters the queue. So it delays no
// other message. Package slowreader has the rules. This file adds the lock and the waiting.

// gateQueue is the queue as its gates see it. The lock is held during each call.
type gateQueue struct{ o *Queue }

func (q gateQueue) Extent() (limit, queued int, newest uint64) {
	return q.o.limit, q.o.queue.Queued(), q.o.last
}

// Owe implements slowreader.Gatekeeper for the loop.
func (o *Queue) Owe(now int64, reader slowreader.ID, n *slowreader.Notice, d slowreader.Debt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.ignoresDebts {
		o.gates.Owe(now, reader, n, d)
	}
}

// Open implements slowreader.Gatekeeper for the loop.
func (o *Queue) Open(reader slowreader.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.gates.Open(reader)
}

// Regroup is slowreader.Gates.Regroup for the loop.
func (o *Queue) Regroup(reader slowreader.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.gates.Regroup(reader)
}

// OpenGates lets all messages pass from now on. It is for a stop, which bounds their number.
func (o *Queue) OpenGates() {
	o.mu.Lock()
	hadGates := o.gates.Any()
	o.ignoresDebts = true
	o.gates.OpenAll()
	o.mu.Unlock()
	if hadGates {
		o.loop.Wake()
	}
}

// EndPeriod is slowreader.Gates.EndPeriod.
func (o *Queue) EndPeriod(now int64) []slowreader.Wait {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.gates.EndPeriod(now)
}

// Awaited returns the readers for which some message waits, or was refused, sorted.
func (o *Queue) Awaited() []slowreader.ID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.gates.Awaited()
}

// Awaited returns the readers for which the sender's calls wait, sorted.
func (s *Sender) Awaited() (readers []slowreader.ID) {
	o := s.queue
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.gated {
		if w.sender == s {
			readers = w.turn.AppendAwaited(readers)
		}
	}
	return slowreader.Distinct(readers)
}

// MayReport is core.Queue.MayReport. A processor that refuses messages makes no reports, because they would delay its leaving.
func (o *Queue) MayReport() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.closed && o.queue.MayReport()
}

// Report queues the messages of a slowreader.Report, even if the queue is full.
func (o *Queue) Report(messages [][]byte) {
	o.mu.Lock()
	for _, m := range messages {
		o.queue.Report(m)
	}
	o.noteAppended()
	o.mu.Unlock()
	o.loop.Wake()
}

func gateMessage(m *batch.Message, size int, mode Mode) *slowreader.Message {
	return &slowreader.Message{Groups: m.Keys, Size: size, IsTry: mode == Try}
}

// passesGates reports whether a message may enter the queue. If it needs a turn, its call takes over the sender's. The
// lock is held.
func (s *Sender) passesGates(c *sending, m *slowreader.Message) bool {
	o := s.queue
	if c.turn == nil {
		if m.Size > o.maxMessageBytes || o.gates.Admits(m) { // The queue returns the error for a message that is too long.
			return true
		}
		c.turn = s.turn
		s.turn = nil
	}
	if c.turn == nil {
		c.turn = new(slowreader.Turn)
	}
	return o.gates.Ask(m, c.turn)
}

// keepTurn leaves the turn of a call that ends to the sender's next one. The lock is held.
func (s *Sender) keepTurn(turn *slowreader.Turn) {
	switch {
	case turn == nil || turn.IsEmpty():
	case s.turn == nil && !s.closed.Load():
		s.turn = turn
	default: // The sender is closed, or has the turn of a concurrent call.
		s.queue.gates.End(turn)
		if s.isRefused {
			s.owner.Resume() // The refused message may have lost its place.
		}
	}
}

// noteRefused notes that a gate has refused a Try call, or that the queue has refused the next try after Owner.Resume. The
// sender's owner is then told when to try again. The lock is held.
func (s *Sender) noteRefused(byGate bool) {
	o := s.queue
	s.refusedBehind = 0
	if !byGate {
		s.refusedBehind = o.last
	}
	if !s.isRefused {
		s.isRefused = true
		o.refusedSenders = append(o.refusedSenders, s)
	}
}

// wakeTurns wakes the calls whose turn has come, and tells the owners of refused calls. The lock is held.
func (o *Queue) wakeTurns() {
	if o.gates.Advance(o.passAt) {
		o.gated = endWaits(o.gated, func(w *waiter) (error, bool) { return nil, w.turn.IsReady() })
	}
	o.refusedSenders = slices.DeleteFunc(o.refusedSenders, func(s *Sender) bool {
		if s.mayTryAgain() {
			s.refusedBehind = 0
			s.isRefused = s.turn != nil && s.turn.IsInLine()
			s.isResumed = true
			s.owner.Resume()
		}
		return !s.isRefused
	})
}

// mayTryAgain reports whether what has refused the sender's Try call has changed. The lock is held.
func (s *Sender) mayTryAgain() bool {
	if s.refusedBehind != 0 {
		return s.refusedBehind <= s.queue.queue.Sent()
	}
	return s.turn == nil || s.turn.TakeMoved() // If another call has taken the turn, the refused one needs a new one.
}
