package order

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
