package order

import (
	"slices"

	"stampede/internal/protocol/role"
)

// fitness measures the delay that this processor would add as the sequencer. It outlasts the configuration.
type fitness struct {
	score      role.Score
	minRating  role.Rating // from SetLate, which shows a starved processor sooner than the mean does
	nextSample int64
	trips      []int64 // scratch buffer

	sendsUntil, othersSendUntil int64 // times (ns) until which this processor, and any other member, counts as a sender

	// lead is the number of data datagrams that this processor has sent, minus the number that all others have sent. It
	// decays over about a second. A flood resets it, because a flooding sender waits for the Acks of all members, and so
	// gains nothing from being the sequencer.
	lead float32
}

// senderMemory is how long, in ns, a member counts as a sender after its last message.
const senderMemory = 10_000_000_000

// SetLate tells the session for what percentage of the last half second this processor was late:
// it should have run, and could not. If the percentage is high, the sequencer hands its role over
// to the member with the lowest one.
func (s *Session) SetLate(percentage uint32) {
	s.fitness.minRating = 0
	if r := role.Rating(percentage); r >= role.Slow {
		s.fitness.minRating = min(r, role.Ineligible-1)
	}
	s.updateRating()
}

// NoteStall tells the session that this processor should have run for the last d ns, and could not.
// If that is long, or happens often, it leaves the role of the sequencer to others.
func (s *Session) NoteStall(now, d int64) {
	s.fitness.score.NotePause(d)
	s.updateRating()
}

// NoteReturn tells a new session that the other members have been running without this processor.
// It leaves the role of the sequencer to them for a while.
func (s *Session) NoteReturn(now int64) { s.NoteStall(now, role.MaxPause) }

// sampleFitness samples distance and loss, if it is time.
func (s *Session) sampleFitness(now int64) {
	f := &s.fitness
	if now < f.nextSample {
		return
	}
	f.nextSample = now + role.SampleInterval
	f.lead *= 7.0 / 8
	if s.flow.SendersFlood(now) {
		f.lead = 0
	}
	if distance := s.majorityTrip(now, true); distance != never {
		trip := s.majorityTrip(now, s.flow.SendersWait(now)) // while senders wait, most round trips include their queues
		sample := role.Sample{Trip: max(trip-s.flow.SampleOwnQueue(now), 0), Lossy: s.sampleLoss(now)}
		// Floods cause loss at all members until they have found their rate. Multiplied by the distance, that loss would
		// move the role, and the new sequencer would have to find the rate again.
		if !s.flow.SendersFlood(now) {
			sample.Distance = distance
		}
		f.score.NoteNetwork(now, sample)
	}
	s.updateRating()
}

// updateRating computes this processor's rating, and reports a change that could move the role.
func (s *Session) updateRating() {
	rating := max(s.fitness.score.Rating(s.rival()), s.fitness.minRating)
	if !s.stamper.isCandidate(s.cfg.Self) {
		rating = role.Ineligible
	}
	self := &s.members[s.cfg.Self]
	s.acks.bodyChanged = s.acks.bodyChanged || (rating >= role.Slow) != (self.rating >= role.Slow)
	self.rating = rating
}

// rival returns the best rating of the other members if this processor sends most, and otherwise role.Ineligible. It
// also returns Ineligible in two cases in which the role would save this processor no time. Under congestion, a sender
// waits for the Acks of all members. And if some members are preferred as the sequencer, as the voters of a service are,
// a command waits for a majority of them.
func (s *Session) rival() role.Rating {
	best := role.Ineligible
	if s.fitness.lead > 0 && !s.flow.Congested() && len(s.stamper.preferred) == 0 {
		for i := range s.members {
			if i != s.cfg.Self {
				best = role.Better(best, s.members[i].rating)
			}
		}
	}
	return best
}

// majorityTrip returns the shortest or the usual round trip to a majority of the candidates, or never. It is 0 for the
// only sender, whose messages travel that far in any case.
func (s *Session) majorityTrip(now int64, shortest bool) int64 {
	f := &s.fitness
	sendsAlone := f.othersSendUntil <= now && now < f.sendsUntil && len(s.stamper.preferred) == 0
	f.trips = f.trips[:0]
	for i := range s.members {
		switch m := &s.members[i]; {
		case !s.stamper.isCandidate(i):
		case i == s.cfg.Self, sendsAlone:
			f.trips = append(f.trips, 0)
		case shortest:
			f.trips = append(f.trips, m.leastTrip.get())
		default: // jitter does not raise the shortest round trip
			f.trips = append(f.trips, max(m.leastTrip.get(), m.lastTrips.median()))
		}
	}
	slices.Sort(f.trips)
	return f.trips[len(f.trips)/2]
}

// sampleLoss reports whether this processor loses the datagrams of most senders, or most members lose its own.
func (s *Session) sampleLoss(now int64) bool {
	congested := s.flow.Congested() && !s.flow.FloodsOneLink(now) // a full network card delays datagrams, but loses none
	var senders, from, to int
	for i := range s.members {
		if i == s.cfg.Self {
			continue
		}
		m := &s.members[i]
		m.lossFrom.Sample(uint32(m.lost), uint32(s.streams[i].high), congested)
		m.lossTo.Sample(uint32(m.missed), uint32(s.sender.next-1), congested)
		if m.lossFrom.IsMeasured() {
			senders++
		}
		if m.lossFrom.IsHigh() {
			from++
		}
		if m.lossTo.IsHigh() {
			to++
		}
	}
	others := len(s.members) - 1
	// The fault may be that of a sole sender. Only a sequencer gains from suspecting itself then.
	return others > 1 && (from > senders/2 && (senders > 1 || s.walk.isSequencer()) || to > others/2)
}
