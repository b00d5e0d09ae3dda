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

	exchangeBegan int64 // time at which the latest exchange began
	minWait       int64 // the wait after a commit; at least StallTimeout
}

func (t *stallTimer) restart() { t.since = t.env.now }
func (t *stallTimer) reset()   { t.since, t.wait = t.env.now, t.minWait }

func (t *stallTimer) beginExchange() {
	t.restart()
	t.exchangeBegan = t.env.now
	t.minWait = t.env.StallTimeout
}

// openEpoch gives the commands of an epoch as much time as its exchange has needed. Otherwise the first commit would undo
// the doubling, and on a very slow network each epoch would end before its first command is answered.
func (t *stallTimer) openEpoch() {
	t.restart()
	took := t.env.now - t.exchangeBegan
	t.minWait = max(t.env.StallTimeout, min(took, t.wait))
}

func (t *stallTimer) backOff() {
	t.since, t.wait = t.env.now, backoff.Grow(t.wait, 2, t.env.StallTimeout, 64*t.env.StallTimeout)
}
