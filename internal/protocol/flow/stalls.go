package flow

import "cmp"

// stalls estimates for how long the Acks of the slowest member tend to stay away, because its host pauses or its path has
// jitter. The window must hold the data of that time, or the links go idle. BBR allows for Ack aggregation similarly.
type stalls struct {
	maxGap   int64 // most ns that one gap counts for; 0 = no limit
	stable   uint64
	stableAt int64 // time at which stable last moved; 0 = no sender was waiting

	// usual is the gap between two Acks that is bridged. It settles where longer gaps cost toleratedIdle of the time.
	usual float64
}

const (
	toleratedIdle = 0.02
	// maxStallStep limits the effect of a single long pause.
	maxStallStep = 8 * ms
)

// note takes the position up to which all members hold all datagrams.
func (s *stalls) note(now int64, stable uint64, sendersWait bool) {
	if stable == s.stable {
		return
	}
	if s.stableAt != 0 {
		gap := float64(min(now-s.stableAt, cmp.Or(s.maxGap, never)))
		idle := min(max(gap-s.usual, 0), maxStallStep)
		s.usual = max(s.usual+(idle-toleratedIdle*gap)/4, 0)
	}
	s.stable = stable
	s.stableAt = 0
	if sendersWait {
		s.stableAt = now
	}
}
