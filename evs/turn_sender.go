package evs

// sendingLoop is the outbox.Loop of a processor.
type sendingLoop struct{ p *Processor }

func (s sendingLoop) Now() int64     { return s.p.clock.now() }
func (s sendingLoop) Wake()          { s.p.mailbox.wake() }
func (s sendingLoop) IsCaller() bool { return s.p.turn.isLoopGoroutine() }

// SendNow sends what is queued on the calling goroutine if the loop is asleep. Otherwise it makes the next pass due.
func (s sendingLoop) SendNow() {
	t := s.p.turn
	l := borrow(t.asleep)
	if l == nil {
		t.mailbox.wake()
		return
	}
	done := l.passForSender()
	t.asleep <- l
	if !done {
		t.mailbox.wake()
	}
}
