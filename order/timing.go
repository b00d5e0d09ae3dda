package order

import (
	"cmp"
	"math"
	"slices"
)

// roundTrip is the smoothed round trip time to one or all other members, in ns. 0 = not known.
type roundTrip struct{ smoothed int64 }

// sample takes a measurement into account, with a weight of an eighth (RFC 6298).
func (r *roundTrip) sample(d int64) {
	const shortest, longest = 20_000, 1_000_000_000
	if d < 0 {
		return
	}
	d = min(max(d, shortest), longest)
	if r.smoothed == 0 {
		r.smoothed = d
	}
	r.smoothed += (d - r.smoothed) / 8
}

// sampleRare is sample for measurements that come seldom: a shorter one counts in full. Otherwise
// one that was taken in a busy moment would count for minutes.
func (r *roundTrip) sampleRare(d int64) {
	if 0 <= d && d < r.smoothed {
		r.smoothed = 0
	}
	r.sample(d)
}

// timing is the round trip time to all other members, and what follows from it.
type timing struct {
	*setup
	roundTrip
}

// grace returns how long to wait for a reordered datagram before requesting it.
// In large groups it differs between members, so that the first request can
// bring the datagram to all.
func (t *timing) grace() int64 {
	g := min(t.timers.Grace, t.smoothed)
	if t.isLarge() {
		g += int64(t.cfg.Self) * 5_000
	}
	return g
}

// retryAfter returns how long to wait for an answer: two round trips, then twice
// as long each time.
func (t *timing) retryAfter(tries int32) int64 {
	return min(max(2*t.smoothed, t.timers.Retry)<<min(tries, 6), t.timers.RetryMax)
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

// get returns never if there was no sample.
func (l *leastTrip) get() int64 { return min(cmp.Or(l.present, never), cmp.Or(l.previous, never)) }
