package outbox

// A sender that finds the loop asleep can write its message to the socket itself, sooner than a woken thread would.
// In a burst, that would cost a datagram and delay all later messages. So it does so only while messages come singly.

const (
	// sparseGap is the least time, in ns, between the end of one send and a message that comes singly.
	sparseGap = 50_000
	// sparseStreak is how many messages in a row must come singly before senders run passes.
	sparseStreak = 4
)

// spacing finds out whether messages come singly. Queue.mu guards it.
type spacing struct {
	number uint64 // number of the last message that found the send queue empty
	at     int64  // time (ns) at which it was queued, or at which its sender's pass ended
	streak int
}

// noteFirst notes a message that has found the send queue empty, and reports whether messages come singly. If its sender
// knows that it is lone, the gap does not matter.
func (s *spacing) noteFirst(now int64, number uint64, isLone bool) (sparse bool) {
	if number == s.number+1 && (isLone || now-s.at >= sparseGap) {
		s.streak = min(s.streak+1, sparseStreak)
	} else {
		s.streak = 0
	}
	s.number = number
	s.at = now
	return s.streak == sparseStreak
}
