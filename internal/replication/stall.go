package replication

import (
	"stampede/internal/backoff"
)

// stallTimer decides when the replica calls for a new exchange because there is no progress.
// The wait doubles with each Call. Core.callDeadline extends it while the disks of other replicas may be the cause.
type stallTimer struct {
	env   *env
	since int64 // time of the latest progress, start of a wait, or Call
	wait  int64
}

func (t *stallTimer) restart() { t.since = t.env.now }
func (t *stallTimer) reset()   { t.since, t.wait = t.env.now, t.env.StallTimeout }

func (t *stallTimer) backOff() {
	t.since, t.wait = t.env.now, backoff.Grow(t.wait, 2, t.env.StallTimeout, 64*t.env.StallTimeout)
}
