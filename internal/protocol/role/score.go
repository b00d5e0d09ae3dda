package role

// Score is a decaying mean of the delay. The zero value is unknown.
type Score struct {
	pauses      float64 // their part of the mean
	sum, weight float64 // their quotient is the network's part, so that the first sample counts in full
	sampledAt   int64
}

const (
	// SampleInterval is the shortest time between two samples of the network.
	SampleInterval = 100 * ms
	// MaxPause is the most for which a pause counts, so that one accident does not outweigh a lasting distance.
	MaxPause = 150 * ms

	memory      = 4000 * ms // time constant of the decay
	repairDelay = 8 * ms    // assumed delay of messages at a member with high loss
)

// NotePause notes that the member could not run for some time.
func (s *Score) NotePause(length int64) {
	d := float64(min(max(length, 0), MaxPause))
	s.pauses += d * d / memory
}

// NoteNetwork takes a sample of the round trip to a majority, and of whether the member's loss is high.
func (s *Score) NoteNetwork(now, trip int64, lossy bool) {
	if lossy {
		trip += repairDelay
	}
	elapsed := int64(SampleInterval)
	if s.weight > 0 {
		elapsed = min(now-s.sampledAt, memory/8) // a long pause must not make the score forget that pause
	}
	s.sampledAt = now
	share := float64(elapsed) / memory
	s.pauses -= share * s.pauses
	s.sum += share * (float64(trip) - s.sum)
	s.weight += share * (1 - s.weight)
}

// Rating returns the present score.
func (s *Score) Rating() Rating {
	switch {
	case s.weight > 0:
		return ratingOf(s.pauses + s.sum/s.weight)
	case s.pauses > unknown.score():
		return ratingOf(s.pauses)
	}
	return unknown
}
