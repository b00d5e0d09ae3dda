package role

// score has decaying means of what would delay messages at this member. The zero value is unknown.
type score struct {
	pauses float64 // the mean delay that the member's pauses add

	// The network's means are these sums divided by weight, so that the first sample counts in full.
	trip, repairs, weight float64
	distance              float64 // sample.distance of the last sample
	sampledAt             int64
}

// A sample is what a member has measured of the network in a sampleInterval.
type sample struct {
	trip     int64 // the usual round trip to a majority
	distance int64 // the shortest round trip to a majority, which neither queues nor busy hosts lengthen
	lossy    bool  // whether its loss is high
}

const (
	// sampleInterval is the shortest time between two samples of the network.
	sampleInterval = 100 * ms
	// MaxPause is the most for which a pause counts, so that one accident does not outweigh a lasting distance.
	MaxPause = 150 * ms

	memory      = 4000 * ms // time constant of the decay
	repairDelay = 8 * ms    // assumed delay of messages at a member with high loss
	rackTrip    = 400_000   // round trip (ns) up to which the delay of loss and pauses is not multiplied
	maxExcused  = 2 * ms    // largest discount on the round trip of the busiest sender; see score.rating
)

// notePause notes that the member could not run for some time.
func (s *score) notePause(length int64) {
	d := float64(min(max(length, 0), MaxPause))
	s.pauses += d * d / memory
}

// noteNetwork takes a sample.
func (s *score) noteNetwork(now int64, m sample) {
	var repairs float64
	if m.lossy {
		repairs = repairDelay
	}
	elapsed := int64(sampleInterval)
	if s.weight > 0 {
		elapsed = min(now-s.sampledAt, memory/8) // a long pause must not make the score forget that pause
	}
	s.sampledAt = now
	s.distance = float64(m.distance)
	share := float64(elapsed) / memory
	s.pauses -= share * s.pauses
	s.trip += share * (float64(m.trip) - s.trip)
	s.repairs += share * (repairs - s.repairs)
	s.weight += share * (1 - s.weight)
}

// rating returns the present score. If this member sends most, rival is the best rating of the others; otherwise it is Ineligible.
//
// The role saves the busiest sender a round trip for each message, which outweighs a little more distance for the others.
// So up to maxExcused is taken off its round trip. The discount never takes that round trip below the rival's score, so
// that another member can still take the role when it becomes the busiest.
//
// A Chooser compares scores by their ratio, so the farther apart all members are, the more delay it tolerates. To make up
// for that, the delay of loss and pauses is multiplied by the distance. So a fault that makes a sequencer give up its
// role in one rack also does so between zones.
func (s *score) rating(rival Rating) Rating {
	switch {
	case s.weight > 0:
		trip := s.trip / s.weight
		trip = min(trip, max(trip-maxExcused, rival.score()))
		faults := s.pauses + s.repairs/s.weight
		return ratingOf(trip + faults*max(min(s.distance, trip)/rackTrip, 1))
	case s.pauses > unknown.score():
		return ratingOf(s.pauses)
	}
	return unknown
}
