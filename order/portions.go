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
//
// It does nothing while stamps must keep a gap. The early stamp for one member would begin the next gap, so a member that
// sends steadily would keep those after it from being stamped.
func (s *Session) stampBeforePortion(now int64, q Source) {
	if !s.walk.isSequencer() || s.flow.StampGap() > 0 {
		return
	}
	if p, ok := q.(portionSource); ok && p.InPortions() {
		s.Advance(now)
	}
}
