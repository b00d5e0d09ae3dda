package order

// stormDetector notices that repeated requests congest the network. From the third try on, requests and their answers go
// to all members. Behind a policer they then displace data and heartbeats, which causes more requests. No round trip grows,
// and a smaller window does not help, because no new data is sent.
//
// It is a leaky bucket of the repeated requests that arrive. New data drains it, so that one lossy member does not fill it.
type stormDetector struct {
	level     int
	drainedAt int64
	kept      uint64 // Counters.Kept at the last call of note
	until     int64
}

const (
	stormLevel  = 1024
	stormLeak   = 2_000_000   // ns in which the level falls by one
	stormMemory = 200_000_000 // ns for which a storm lasts after the bucket was full
)

// note notes a Nack with a repeated request. kept is the running total of new datagrams.
func (d *stormDetector) note(now int64, kept uint64) {
	leaked := (now - d.drainedAt) / stormLeak
	d.drainedAt += leaked * stormLeak
	drained := min(uint64(leaked)+kept-d.kept, stormLevel)
	d.kept = kept
	d.level = min(max(d.level-int(drained), 0)+1, stormLevel)
	if d.level == stormLevel {
		d.until = now + stormMemory
	}
}

func (d *stormDetector) isStorm(now int64) bool { return now < d.until }
