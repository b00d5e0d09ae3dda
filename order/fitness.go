package order

import "stampede/internal/protocol/role"

// This file gives package role its measurements, and has no rules of its own.

// SetLate tells the session for what percentage of the last half second this processor was late:
// it should have run, and could not. If the percentage is high, the sequencer hands its role over
// to the member that would add the least delay, which also depends on distance, loss and pauses.
func (s *Session) SetLate(percentage uint32) {
	s.fitness.SetLate(percentage)
	s.updateRating()
}

// NoteStall tells the session that this processor should have run for the last d ns, and could not.
// If that is long, or happens often, it leaves the role of the sequencer to others.
func (s *Session) NoteStall(now, d int64) {
	s.fitness.NotePause(d)
	s.updateRating()
}

// NoteReturn tells a new session that the other members have been running without this processor.
// It leaves the role of the sequencer to them for a while.
func (s *Session) NoteReturn(now int64) { s.NoteStall(now, role.MaxPause) }

// sampleFitness samples distance and loss, if it is time.
func (s *Session) sampleFitness(now int64) {
	if !s.fitness.IsDue(now) {
		return
	}
	s.rolePaths = s.rolePaths[:0]
	for i := range s.members {
		m := &s.members[i]
		s.rolePaths = append(s.rolePaths, role.Path{
			Candidate: s.stamper.isCandidate(i),
			LeastTrip: s.rtt.RecentMin(i), UsualTrip: max(s.rtt.RecentMin(i), s.rtt.Median(i)),
			LostFrom: uint32(m.lost), SentFrom: uint32(s.streams[i].high),
			LostTo: uint32(m.missed), SentTo: uint32(s.sender.next - 1),
		})
	}
	s.fitness.Sample(now, &role.View{
		Traffic: s.stamper.traffic(now), Paths: s.rolePaths, Self: s.cfg.Self, IsSequencer: s.walk.isSequencer(),
		Carried: s.flow.Traffic.Carried, Queued: s.flow.QueueTarget(now),
	})
	s.updateRating()
}

// traffic describes the present load.
func (p *stamper) traffic(now int64) role.Traffic {
	return role.Traffic{
		Congested:     p.flow.Congested(),
		SendersWait:   p.flow.SendersWait(now),
		SendersFlood:  p.flow.SendersFlood(now),
		SelfFloods:    p.flow.Floods(now),
		OneLinkFloods: p.flow.FloodsOneLink(now),
		Preferred:     len(p.preferred) > 0,
	}
}

// updateRating computes this processor's rating, and reports a change that could move the role.
func (s *Session) updateRating() {
	rating := s.fitness.Rating(s.stamper.traffic(s.now), s.bestOtherRating())
	if !s.stamper.isCandidate(s.cfg.Self) {
		rating = role.Ineligible
	}
	self := &s.members[s.cfg.Self]
	s.acks.bodyChanged = s.acks.bodyChanged || (rating >= role.Slow) != (self.rating >= role.Slow)
	self.rating = rating
}

// bestOtherRating returns the best rating among the other members.
func (s *Session) bestOtherRating() role.Rating {
	best := role.Ineligible
	for i := range s.members {
		if i != s.cfg.Self {
			best = role.Better(best, s.members[i].rating)
		}
	}
	return best
}
