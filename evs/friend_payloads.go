package evs

// UseEvents calls f with events that the last receiving call has returned, unless the handle is closed by now. Close
// waits for f, which must not block. So a program that closes its replica's handle cannot change the commands that the
// replica is just appending to its log.
func (x handleInternals) UseEvents(events []Event, f func([]Event) error) error {
	x.h.usingEvents.Lock()
	defer x.h.usingEvents.Unlock()
	if x.h.closed.Load() {
		return x.h.backend.gone()
	}
	return f(events)
}

// markClosed waits for a call of UseEvents, and marks the handle as closed. It reports whether the handle was open.
func (s *state) markClosed() bool {
	s.usingEvents.Lock()
	defer s.usingEvents.Unlock()
	return !s.closed.Swap(true)
}
