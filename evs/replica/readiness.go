package replica

import (
	"fmt"
	"math"

	"stampede/internal/replication"
)

// maxLagSeconds is how far a replica may be behind and still be ready. A command waits for all earlier entries, so the
// lag adds to the time of each answer.
const maxLagSeconds = 3

// lagDetector tells whether a replica is too far behind to be ready, although the service works.
//
// A replica that catches up is compared with the end of the log. Any other is compared with the fastest replica, so a
// flood that keeps all state machines busy makes none of them unready.
type lagDetector struct {
	samples [maxLagSeconds + 1]lagSample // one for each of the last seconds, oldest first
}

// lagSample is how far the service was at one time.
type lagSample struct {
	ordered uint64 // index of the last entry of the log; 0 if no epoch was open here
	applied uint64 // index of the last entry that any replica had applied
}

// add is called once a second.
func (l *lagDetector) add(s *replication.Status, highestApplied uint64) {
	copy(l.samples[:], l.samples[1:])
	l.samples[maxLagSeconds] = lagSample{ordered: s.Ordered, applied: min(highestApplied, s.Ordered)}
}

// due returns the index up to which a ready replica has applied the log.
func (l *lagDetector) due(s *replication.Status) uint64 {
	oldest := l.samples[0]
	switch {
	case !s.CatchingUp:
		return oldest.applied
	case oldest.ordered == 0: // the replica has just started or returned, so what it lacks can be of any age
		return math.MaxUint64
	}
	return oldest.ordered
}

// problem says why the replica is behind, or returns "". The text has no changing figures, because each new text is logged.
func (l *lagDetector) problem(s *replication.Status, applied uint64) string {
	switch {
	case applied >= min(l.due(s), s.Ordered):
		return ""
	case s.CatchingUp:
		return "this replica is behind: use another one until it catches up"
	}
	return fmt.Sprintf("the state machine of this replica is more than %d seconds behind another one; "+
		"check the host, or lower the load", maxLagSeconds)
}
