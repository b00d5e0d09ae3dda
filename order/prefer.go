package order

import (
	"math"
	"math/bits"
	"slices"

	"stampede/wire"
)

// Every AGREED message passes the sequencer. If the sequencer were 10 ms away from the voters of a replicated service, each command
// would take 20 ms, although the voters need only each other. So while some members are preferred, the role stays among them, and
// goes to one that is close to a majority of them.
//
// A member knows only its own round trips. It reports its distance in the field for lateness, in which a lower number already
// means a better sequencer. Members of earlier versions act only on numbers from tooLate on:
//
//	0          the distance is not known
//	1, 2, 3 …  the round trip to a majority of the preferred members is below 0.5 ms, 1 ms, 2 ms …
//	20 to 100  the member is late for this percentage of the time
//	100        the member is not preferred

const (
	unknownDistance = 0
	notPreferred    = 100
	// nearTrip is the round trip, in ns, below which all distances are equal.
	nearTrip = 500_000
	// muchFarther is the difference between two distances that moves the role. It means at least twice the round trip.
	muchFarther = 2
)

// Prefer keeps the role of the sequencer among some members, unless Config.FixedSequencer is set. It should be called with the
// same list at all members. Processors that are not members are ignored, and an empty list ends the preference.
func (s *Session) Prefer(ids []wire.ProcessorID) {
	p := &s.stamper
	p.preferred = p.preferred[:0]
	for _, id := range ids {
		if i := s.index(id); i >= 0 && !slices.Contains(p.preferred, i) {
			p.preferred = append(p.preferred, i)
		}
	}
	s.SetLate(p.lateness)
}

// reportedLateness returns the number that this processor sends in the field for lateness.
func (p *stamper) reportedLateness() uint32 {
	switch {
	case len(p.preferred) == 0:
		return p.lateness
	case !slices.Contains(p.preferred, p.cfg.Self):
		return notPreferred
	case p.lateness >= tooLate:
		return p.lateness
	}
	p.trips = p.trips[:0]
	for _, i := range p.preferred {
		trip := p.members[i].leastTrip.get()
		if i == p.cfg.Self {
			trip = 0
		}
		p.trips = append(p.trips, trip)
	}
	slices.Sort(p.trips)
	trip := p.trips[len(p.trips)/2]
	if trip == math.MaxInt64 {
		return unknownDistance
	}
	return uint32(min(1+bits.Len64(uint64(trip/nearTrip)), tooLate-1))
}

// bestPreferred returns the preferred member with the lowest report. A known distance is better than an unknown one.
func (p *stamper) bestPreferred() int {
	rank := func(i int) int {
		if late := p.members[i].late; late != unknownDistance {
			return int(late)
		}
		return tooLate - 1
	}
	return slices.MinFunc(p.preferred, func(a, b int) int { return rank(a) - rank(b) })
}

// unsuited reports whether a member should leave the role to a preferred one.
func (p *stamper) unsuited(i int) bool {
	if len(p.preferred) == 0 {
		return false
	}
	own, best := p.members[i].late, p.members[p.bestPreferred()].late
	switch {
	case !slices.Contains(p.preferred, i):
		return true
	case own >= tooLate:
		return best < own/2
	}
	return best != unknownDistance && own >= best+muchFarther
}

// followPreferred hands the role over if this processor is unsuited for it, and reports whether it is.
func (p *stamper) followPreferred() bool {
	return p.unsuited(p.cfg.Self) && p.plan(p.bestPreferred())
}

// leastTrip is the shortest round trip to a member in the last one or two seconds. Unlike the smoothed one, it does not grow with
// the load, so the role does not move because of queues. Where heartbeats are rare, it covers more time.
type leastTrip struct {
	present, previous int64 // shortest round trips of the current and the previous interval, in ns; 0 = no sample
	until             int64 // time (ns) at which the current interval of round trip samples ends
	samples           int   // number of samples in the current interval
}

func (l *leastTrip) sample(now, trip int64) {
	const interval, leastSamples = 1_000_000_000, 8
	switch {
	case trip <= 0:
	case l.present == 0 || now >= l.until && l.samples >= leastSamples:
		*l = leastTrip{present: trip, previous: l.present, until: now + interval, samples: 1}
	default:
		l.present, l.samples = min(l.present, trip), l.samples+1
	}
}

// get returns math.MaxInt64 if there was no sample.
func (l *leastTrip) get() int64 {
	switch {
	case l.present == 0:
		return math.MaxInt64
	case l.previous == 0:
		return l.present
	}
	return min(l.present, l.previous)
}
