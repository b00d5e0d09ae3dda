package replica

import "time"

// The holder of the spinner's turn polls the handle and runs the machine. That is the replica's own goroutine, except
// while the program calls Stream.Poll.

// restInterval is how often the replica's own goroutine looks whether the program still polls.
const restInterval = 2 * time.Millisecond

// run is the replica's own goroutine, which has the turn at first. It returns the error of the machine, and then keeps
// the turn, so that nobody uses the machine after its end.
func (s *spinner) run() error {
	for s.err == nil {
		if s.waiter.pollers.Load() == 0 || s.stopped.Err() != nil {
			s.pass()
		} else {
			s.rest()
		}
	}
	return s.err
}

// rest gives up the turn for as long as the program polls.
func (s *spinner) rest() {
	s.turn <- struct{}{}
	tick := time.NewTicker(restInterval)
	defer tick.Stop()
	for polls := true; polls; {
		select {
		case <-tick.C:
		case <-s.waiter.wake:
		case <-s.stopped.Done():
		}
		polls = (s.waiter.polled.Swap(false) || s.waiter.pollers.Load() > 0) && s.stopped.Err() == nil
	}
	<-s.turn
	s.driver.endPolling()
}

// pass polls, and lets the machine do its work. The caller has the turn.
func (s *spinner) pass() {
	if s.poll(); s.hasWork() || s.stopped.Err() != nil {
		s.err = s.work()
	}
}

// passForProgram runs one pass on a goroutine of the program.
func (s *spinner) passForProgram() {
	if !s.tryPass() {
		<-s.stopped.Done() // the replica's own goroutine resumes, and ends the replica
	}
}

// tryPass waits for the turn and runs a pass. It reports whether the replica goes on.
func (s *spinner) tryPass() bool {
	s.waiter.pollers.Add(1)
	defer s.waiter.pollers.Add(-1)
	select {
	case <-s.turn: // the usual case, and quicker without a second channel
	default:
		select {
		case <-s.turn:
		case <-s.stopped.Done():
			return false
		}
	}
	defer func() { s.turn <- struct{}{} }()
	if s.err == nil {
		s.driver.submitPolled()
		s.pass()
		s.waiter.polled.Store(true)
	}
	return s.err == nil
}
