package order

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"stampede/wire"
)

// Every AGREED message passes the sequencer. If the sequencer were 10 ms away from the voters of a replicated service, each command
// would take 20 ms, although the voters need only each other. So while some members are preferred, the role stays among them, and
// goes to one that is close to a majority of them. Without a preference, all members are candidates.
//
// A member knows only its own round trips. It reports its distance in the field for lateness, in which a lower number already
// means a better sequencer. Members of earlier versions act only on numbers from tooLate on:
//
//	0          the distance is not known
//	1, 2, 3 …  the round trip to a majority of the candidates is below 0.5 ms, 1 ms, 2 ms …
//	20 to 100  the member is late for this percentage of the time, or has a penalty (fitness.go)
//	100        the member is not preferred

const (
	unknownDistance = 0
	notPreferred    = 100
	// nearTrip is the round trip, in ns, below which all distances are equal.
	nearTrip = 500_000
	// muchFarther is the difference between two distances that moves the role. It means at least twice the round trip.
	muchFarther = 2
	// far is the least distance, 2 ms, that moves the role if no member is preferred.
	far     = 4
	farTrip = nearTrip << (far - 2)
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
	s.updateRating()
}

func (p *stamper) isCandidate(i int) bool {
	return len(p.preferred) == 0 || slices.Contains(p.preferred, i)
}

// rating returns the number that this processor sends in the field for lateness.
func (p *stamper) rating(now int64, lateness uint32) uint32 {
	switch {
	case !p.isCandidate(p.cfg.Self):
		return notPreferred
	case lateness >= tooLate:
		return lateness
	}
	p.trips = p.trips[:0]
	queues := p.flow.SendersWait(now)
	for i := range p.members {
		if !p.isCandidate(i) {
			continue
		}
		trip := p.members[i].leastTrip.get()
		if usual := p.members[i].lastTrips.median(); usual >= farTrip && !queues {
			trip = usual // jitter does not raise the shortest round trip
		}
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
	return p.distance.update(now, uint32(min(1+bits.Len64(uint64(trip/nearTrip)), tooLate-1)))
}

// peakDistance lets a distance fall only step by step. Queues that come and go, as during a state transfer, would
// otherwise make one member after the other look near, and the role would follow.
type peakDistance struct {
	value   uint32
	fallsAt int64
}

// update takes the measured distance, and returns the one to report.
func (d *peakDistance) update(now int64, measured uint32) uint32 {
	const stepInterval = 400_000_000
	switch {
	case measured >= d.value:
		*d = peakDistance{measured, now + stepInterval}
	case now >= d.fallsAt:
		*d = peakDistance{d.value - 1, now + stepInterval}
	}
	return d.value
}

// best returns the candidate with the lowest rating, or -1. A known distance is better than an unknown one. A silent
// member is left out, because it may have failed since its report.
func (p *stamper) best(now int64) int {
	best, lowest := -1, uint32(math.MaxUint32)
	for i := range p.members {
		m := &p.members[i]
		heard := i == p.cfg.Self || now-m.lastHeard <= 2*p.timers.Heartbeat
		if rank := cmp.Or(m.late, tooLate-1); rank < lowest && heard && p.isCandidate(i) {
			best, lowest = i, rank
		}
	}
	return best
}

// unsuited reports whether member i should leave the role to the best one.
func (p *stamper) unsuited(i, best int, sendsAlone bool) bool {
	if best < 0 || !p.isCandidate(i) {
		return true
	}
	own, lowest := p.members[i].late, p.members[best].late
	switch {
	case own >= tooLate:
		return lowest < own/2
	case len(p.preferred) == 0 && (sendsAlone || own < far):
		return false
	}
	return lowest != unknownDistance && own >= lowest+muchFarther
}

// lastTrips are the latest round trips to a member, in ns.
type lastTrips [7]int32

func (l *lastTrips) sample(trip int64) {
	copy(l[1:], l[:])
	l[0] = int32(min(max(trip, 0), math.MaxInt32))
}

func (l lastTrips) median() int64 {
	slices.Sort(l[:])
	return int64(l[len(l)/2])
}

// leastTrip is the shortest round trip to a member in about the last second. Unlike the smoothed one, it does not grow with
// the load, so the role does not move because of queues. Where heartbeats are rare, it covers more time.
type leastTrip struct {
	present, previous int64 // shortest round trips of the current and the previous interval, in ns; 0 = no sample
	until             int64 // time (ns) at which the current interval of round trip samples ends
	samples           int   // number of samples in the current interval
}

func (l *leastTrip) sample(now, trip int64) {
	const interval, leastSamples = 500_000_000, 5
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
