package evs

import (
	"sync/atomic"
	"time"

	"stampede/internal/protocol/core"
)

// freshness tells whether the processor's knowledge of the members is younger than the failure timeout. Other
// goroutines read its atomic fields without a lock, because a loop that hangs may hold any.
//
// Processor.Stalled checks on the caller's goroutine, because a watchdog goroutine could hang with the loop. A
// processor that resumes first reads old datagrams, so its membership counts as unknown for a while. A message to all
// members would confirm it sooner, but could wait behind the unread events of the program that asks.
type freshness struct {
	timeout   atomic.Int64 // failure timeout in force, in ns
	wanted    atomic.Int64 // argument of the last call of SetFailureTimeout, in ns
	confirmed atomic.Int64 // time (ns) of the last step at which the configuration was not in doubt; 0 before Start
	restBias  atomic.Int64 // what the processor's rest at the last step adds to the limit, in ns; see restBias
	outdated  atomic.Bool  // whether the configuration that programs see has ended, and the next one waits behind a message that is decompressed

	// The loop owns these.
	stepped    int64 // time (ns) of the last step
	doubtUntil int64 // time (ns) until which the members are in doubt after a stall
	stalled    bool  // whether there was a stall since the protocol began its present configuration
}

func (f *freshness) failureTimeout() time.Duration { return time.Duration(f.timeout.Load()) }

// limit returns how long after a step the others cannot have excluded this processor, in ns.
func (f *freshness) limit() int64 { return f.timeout.Load() + f.restBias.Load() }

// restBias returns what a rest adds to the failure timeout, in ns. Other members count from the last heartbeat, which may
// be an eighth of the timeout before the step. Without them, the time until the next Beacon is sleep, and no stall.
func restBias(c *core.Core, timeout time.Duration) int64 {
	switch {
	case !c.Rests():
		return 0
	case len(c.MemberAddresses()) > 0:
		return -int64(timeout / 8)
	}
	_, beacon := core.DefaultIntervals(timeout)
	return int64(beacon)
}

// isStale reports whether the last step at which the members were not in doubt is longer ago than the limit, or
// programs see a configuration that has ended.
func (f *freshness) isStale(c *clock) bool {
	confirmed := f.confirmed.Load()
	return f.outdated.Load() || confirmed != 0 && c.now()-confirmed > f.limit()
}

// noteStep records that the protocol runs. What the loop receives after a stall may have waited in the socket since
// the stall began. So the members stay in doubt until the failure detector has had time to exclude them.
func (f *freshness) noteStep(now int64, c *core.Core) {
	if now-f.stepped > f.limit() && len(c.MemberAddresses()) > 0 {
		f.doubtUntil = now + 2*f.timeout.Load()
		f.stalled = true
	}
	if bias := restBias(c, f.failureTimeout()); bias != f.restBias.Load() {
		f.restBias.Store(bias)
	}
	if f.stepped = now; now >= f.doubtUntil && !c.ExcusesSilence(now) {
		f.confirmed.Store(now)
	}
}

// noteBegun records that the protocol has begun a configuration. Programs may see it only much later.
func (f *freshness) noteBegun() { f.stalled = false }

// noteOutdated records that programs will go on seeing a configuration that has ended, until noteUpToDate.
func (f *freshness) noteOutdated() { f.outdated.Store(true) }

// noteUpToDate records that programs now see the protocol's present configuration. That ends the doubt after a stall,
// unless the configuration is older than the stall.
func (f *freshness) noteUpToDate() {
	if !f.stalled {
		f.doubtUntil = 0
		f.confirmed.Store(f.stepped)
	}
	f.outdated.Store(false)
}
