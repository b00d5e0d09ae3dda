package order

// fitness remembers whether this processor has lately been a poor sequencer, or would have been one: it was absent,
// stood still for long or often, or lost datagrams to or from most members. Such faults tend to recur, so the penalty
// fades slowly, and outlasts the configuration.
type fitness struct {
	penaltyEnds int64
	lossBegan   int64 // time (ns) at which loss began the present penalty; 0 = that has another cause
	stallsEnd   int64 // time (ns) at which the leaky bucket of stalls is empty
	nextReview  int64
}

const (
	probation      = 10_000_000_000 // ns for which a processor must be well until it has no penalty
	fullPenalty    = 90             // rating at the start of the probation; it falls to tooLate
	reviewInterval = 100_000_000    // ns between two computations of the rating
	congestionLag  = 1_000_000_000  // ns for which a flood can cause loss before congestion control notices

	// A processor may stand still for a hundredth of the time, and for stallBurst ns more. One stall counts for at most
	// maxStall ns, so that it takes two for a full probation.
	stallShare           = 100
	stallBurst, maxStall = 60_000_000, 50_000_000
)

func (f *fitness) penalize(now int64) {
	f.penaltyEnds = now + probation
	f.lossBegan = 0
}

func (f *fitness) penalizeLoss(now int64) {
	if f.penalty(now) == 0 {
		f.lossBegan = now
	}
	f.penaltyEnds = now + probation
}

// excuseLoss ends a penalty for loss that has turned out to be congestion. All members would have it, and then none could
// take the role from a poor sequencer.
func (f *fitness) excuseLoss(now int64) {
	if f.lossBegan != 0 && now < f.lossBegan+congestionLag {
		f.penaltyEnds = 0
	}
}

// penalty returns the least rating that this processor may report.
func (f *fitness) penalty(now int64) uint32 {
	if now >= f.penaltyEnds {
		return 0
	}
	return uint32(tooLate + (fullPenalty-tooLate)*(f.penaltyEnds-now)/probation)
}

// NoteStall tells the session that this processor should have run for the last d ns, and could not.
// If that is long, or happens often, it leaves the role of the sequencer to others.
func (s *Session) NoteStall(now, d int64) {
	f := &s.fitness
	f.stallsEnd = max(f.stallsEnd, now) + min(d, maxStall)*stallShare
	if full := now + stallBurst*stallShare; f.stallsEnd > full {
		f.stallsEnd = full
		f.penalize(now)
		f.nextReview = now
	} else if d > stallBurst {
		f.penaltyEnds = max(f.penaltyEnds, now+probation/8) // long enough to hand the role over
		f.nextReview = now
	}
}

// NoteReturn tells a new session that the other members have been running without this processor.
// It leaves the role of the sequencer to them for a while.
func (s *Session) NoteReturn(now int64) {
	s.fitness.penalize(now)
	s.stamper.load.nextCheck = now + followInterval // the hand-off waits until the other members have reported their ratings
}

// reviewFitness computes this processor's rating again, if it is time.
func (s *Session) reviewFitness(now int64) {
	if now < s.fitness.nextReview {
		return
	}
	s.fitness.nextReview = now + reviewInterval
	if s.sampleLoss() {
		if s.fitness.penalty(now) == 0 && s.flow.Floods(now) {
			s.stamper.load.nextCheck = now + 3*reviewInterval // the others may lose as much, and not have said so yet
		}
		s.fitness.penalizeLoss(now)
	} else if s.flow.Congested() {
		s.fitness.excuseLoss(now)
	}
	s.updateRating()
}

// sampleLoss reports whether this processor loses the datagrams of most senders, or most members lose its own.
func (s *Session) sampleLoss() bool {
	congested := s.flow.Congested()
	var senders, from, to int
	for i := range s.members {
		if i == s.cfg.Self {
			continue
		}
		m := &s.members[i]
		m.lossFrom.sample(uint32(m.lost), uint32(s.streams[i].high), congested)
		m.lossTo.sample(uint32(m.missed), uint32(s.sender.next-1), congested)
		if m.lossFrom.sent >= minLosses {
			senders++
		}
		if m.lossFrom.isHigh() {
			from++
		}
		if m.lossTo.isHigh() {
			to++
		}
	}
	others := len(s.members) - 1
	// The fault may be that of a sole sender. Only a sequencer gains from suspecting itself then.
	return others > 1 && (from > senders/2 && (senders > 1 || s.walk.isSequencer()) || to > others/2)
}

// lossRate is the loss on a path in about the last second.
type lossRate struct {
	lost, sent           float32 // decaying sums
	totalLost, totalSent uint32  // they wrap around
}

const (
	highLoss  = 0.03 // share of lost datagrams from which second tries show in the 99th percentile
	minLosses = 4    // fewer can be chance
)

// sample takes running totals, once in each reviewInterval. Loss during congestion is no fault of one member.
func (r *lossRate) sample(lost, sent uint32, congested bool) {
	if congested {
		r.totalLost = lost
		r.lost = 0
	}
	r.lost = r.lost*7/8 + float32(lost-r.totalLost)
	r.sent = r.sent*7/8 + float32(max(int32(sent-r.totalSent), 0))
	r.totalLost, r.totalSent = lost, sent
}

func (r *lossRate) isHigh() bool { return r.lost >= minLosses && r.lost > highLoss*r.sent }
