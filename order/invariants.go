package order

import "fmt"

// assertInvariants panics if the session is in a state that no input may cause, not even a forged
// datagram. Step calls it in builds with the race detector or the tag "invariants".
func (s *Session) assertInvariants() {
	var broken brokenRules
	s.assertMarks(&broken)
	s.assertWindow(&broken)
	s.assertWalk(&broken)
	for i := range s.streams {
		s.assertStream(&broken, &s.streams[i])
	}
	if broken != "" {
		panic(fmt.Sprintf("order: broken invariant at processor %d:%s\n%+v", s.ids[s.cfg.Self], broken, s.progress))
	}
}

// brokenRules has a line of text for each rule that does not hold.
type brokenRules string

// must adds the rule if it does not hold.
func (r *brokenRules) must(holds bool, rule string) {
	if !holds {
		*r += brokenRules("\n\t" + rule)
	}
}

// assertMarks checks the order of the positions that the package documentation calls marks.
func (s *Session) assertMarks(r *brokenRules) {
	r.must(s.delivered <= s.aru, "only what has a position is delivered in order")
	r.must(s.stable <= s.aru, "what all members hold, this processor holds")
	r.must(s.released <= s.delivered, "only what was delivered is released")
	r.must(s.leastReleased <= s.released, "what all members have released, this processor has released")
	r.must(s.freed <= s.released, "memory that the application uses is not freed")
	r.must(s.freed <= s.stable, "a datagram that some member may request is not freed")
	r.must(s.aru-s.freed <= s.walk.positions.mask+1, "the position log has all positions that are not freed")
	r.must(s.deliveriesReleased <= s.deliveriesEmitted, "the application releases only deliveries that it got")
}

// assertWindow checks the limits of flow control. Data in flight may exceed the share, because a
// share can shrink after the data was sent.
func (s *Session) assertWindow(r *brokenRules) {
	sn, share, history := &s.sender, s.flow.State(s.now).Share, max(s.cfg.History, 1)
	r.must(1 <= share && share <= history, "this processor's share is between one datagram and its history")
	r.must(sn.stableMark.seq < sn.next && sn.releasedMark.seq < sn.next, "only what was sent is stable or released")
	r.must(sn.unreleased() <= history, "data that some member has not released fits into the history")
	r.must(sn.freeSlots() >= 0, "every member has a slot for each datagram that this processor has sent")
	r.must(sn.self.prefix == sn.next-1, "this processor's own stream has no gap")
}

// assertWalk checks that the streams and the positions describe the same datagrams.
func (s *Session) assertWalk(r *brokenRules) {
	var placed, freed uint64
	for i := range s.streams {
		placed, freed = placed+s.streams[i].placed, freed+s.streams[i].freedSeq
	}
	r.must(placed == s.aru, "each position belongs to exactly one datagram")
	r.must(freed == s.freed, "datagrams are freed in the order of their positions")
	r.must(!s.owesStamps(), "early stamps are in the stream at the end of a step")
}

// assertStream checks the order of the sequence numbers of a stream:
//
//	freedSeq <= placed <= prefix <= high <= maxSeq
//	freedSeq < cursor.seq <= prefix + 1
func (s *Session) assertStream(r *brokenRules, st *stream) {
	r.must(st.freedSeq <= st.placed, "only a datagram with a position is freed")
	r.must(st.placed <= st.prefix, "no datagram after a gap has a position")
	r.must(st.prefix <= st.high, "what was received is known to exist")
	r.must(st.high <= st.maxSeq(), "there can be a slot for each datagram that is known to exist")
	r.must(st.held(st.prefix+1) == nil, "the prefix ends at the first gap")
	r.must(st.freedSeq < st.cursor.seq, "a datagram is not freed before its messages are delivered")
	r.must(st.cursor.seq <= st.prefix+1, "the cursor does not pass a gap")
}
