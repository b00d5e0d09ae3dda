package order

// The stamps of a step usually follow its data, as the last datagram of a train. But if sending is so slow that the
// sequencer sends a flood in limited steps, all other senders would wait for a whole step. So the stamps then go first, as
// early stamps, at the price of one more packet in a step.

// limitedSource is a Source that can give a flood in limited steps.
type limitedSource interface {
	// ResumesFlood reports whether the last step has left datagrams for this one, although it had credit for them.
	ResumesFlood() bool
}

// stampBeforeFlood gives positions to what has arrived, if this processor is the sequencer and resumes a flood.
//
// It does nothing while stamps must keep a gap. The early stamp for one member would begin the next gap, so a member that
// sends steadily would keep those after it from being stamped.
func (s *Session) stampBeforeFlood(now int64, q Source) {
	if !s.walk.isSequencer() || s.flow.StampGap() > 0 {
		return
	}
	if p, ok := q.(limitedSource); ok && p.ResumesFlood() {
		s.Advance(now)
	}
}
