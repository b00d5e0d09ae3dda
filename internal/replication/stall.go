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
	minWait       int64 // lower limit of the timeout in an epoch whose exchange was slow; see openEpoch
	minWaitUntil  int64 // time at which that limit ends
}

// minWaitTimeouts is how long stallTimer.minWait applies, in units of Config.StallTimeout. An exchange is also slow if disks
// hang for a while, and its epoch may last for weeks. If the network is still slow afterwards, the next exchange shows it.
const minWaitTimeouts = 600

func (t *stallTimer) restart() { t.since = t.env.now }
func (t *stallTimer) reset()   { t.since, t.wait = t.env.now, t.env.StallTimeout }

// timeout returns how long the present wait may last.
func (t *stallTimer) timeout() int64 {
	if t.since < t.minWaitUntil {
		return max(t.wait, t.minWait)
	}
	return t.wait
}

// beginExchange starts the wait for an exchange, with the timeout of the epoch before it.
func (t *stallTimer) beginExchange() {
	t.restart()
	t.wait = t.timeout()
	t.minWait = 0
	t.exchangeBegan = t.env.now
}

// openEpoch gives the commands of an epoch as much time as its exchange has needed. Otherwise the first commit would undo
// the doubling, and on a very slow network each epoch would end before its first command is answered.
func (t *stallTimer) openEpoch() {
	t.restart()
	took := t.env.now - t.exchangeBegan
	t.minWait = min(took, t.wait)
	t.minWaitUntil = t.env.now + minWaitTimeouts*t.env.StallTimeout
}

func (t *stallTimer) backOff() {
	t.wait = backoff.Grow(t.timeout(), 2, t.env.StallTimeout, 64*t.env.StallTimeout)
	t.restart()
}
