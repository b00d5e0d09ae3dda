package order

// The stamps of a step usually follow its data, as the last datagram of a train. But if sending is so slow that the
// sequencer sends a flood in portions, all other senders would wait for a whole portion. So the stamps then go first, as
// early stamps, at the price of one more packet in a step.

// portionSource is a Source that can give a flood in portions.
type portionSource interface {
	// InPortions reports whether the last step has left datagrams for this one, although it had credit for them.
	InPortions() bool
}

// stampBeforePortion gives positions to what has arrived, if this processor is the sequencer and sends in portions.
func (s *Session) stampBeforePortion(now int64, q Source) {
	if p, ok := q.(portionSource); ok && s.walk.isSequencer() && p.InPortions() {
		s.Advance(now)
	}
}
