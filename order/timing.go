package order

import "stampede/internal/protocol/rtt"

// timing derives timeouts from the round-trip times.
type timing struct {
	*setup
	*rtt.Stats
}

// grace returns how long to wait for a reordered datagram before requesting it.
// In large groups it differs between members, so that the first request can
// bring the datagram to all.
func (t *timing) grace() int64 {
	g := min(t.timers.Grace, t.Mean())
	if t.isLarge() {
		g += int64(t.cfg.Self) * 5_000
	}
	return g
}

// retryAfter returns how long to wait for an answer: two round trips, then twice
// as long each time.
func (t *timing) retryAfter(tries int32) int64 {
	return min(max(2*t.Mean(), t.timers.Retry)<<min(tries, 6), t.timers.RetryMax)
}
