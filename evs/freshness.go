package evs

import (
	"sync/atomic"
	"time"
)

// freshness tells whether the processor's knowledge of the members is younger than the failure timeout. Other
// goroutines read its atomic fields without a lock, because a loop that hangs may hold any.
type freshness struct {
	timeout   atomic.Int64 // failure timeout in force, in ns
	wanted    atomic.Int64 // argument of the last call of SetFailureTimeout, in ns
	confirmed atomic.Int64 // time (ns) of the last step at which the configuration was not in doubt; 0 before Start

	// The loop owns these.
	stepped    int64 // time (ns) of the last step
	doubtUntil int64 // time (ns) until which the members are in doubt after a stall
}

// SetFailureTimeout replaces Config.FailureTimeout. Call it at each processor. If the timeout is shorter than
// the one that Config returns, which stays the same, the intervals of Config.Protocol shrink as far as necessary.
func (p *Processor) SetFailureTimeout(timeout time.Duration) error {
	if err := within("FailureTimeout", timeout, minFailureTimeout, maxFailureTimeout); err != nil {
		return err
	}
	p.fresh.wanted.Store(int64(timeout))
	p.requestCall(func() {
		c, latest := p.cfg.Protocol, time.Duration(p.fresh.wanted.Load()) // of several calls at the same time, one wins
		if p.fresh.timeout.Swap(int64(latest)) == int64(latest) {
			return
		}
		if latest < p.cfg.FailureTimeout {
			c.HeartbeatInterval, c.JoinInterval = min(c.HeartbeatInterval, latest/8), min(c.JoinInterval, latest/8)
			c.BeaconInterval = min(c.BeaconInterval, latest/2)
		}
		p.loop.core.SetTimes(p.now(), int64(latest), int64(c.HeartbeatInterval), int64(c.JoinInterval), int64(c.BeaconInterval))
		p.log("failure timeout changed", "detect", latest)
	})
	return nil
}

func (p *Processor) failureTimeout() time.Duration { return time.Duration(p.fresh.timeout.Load()) }

// Stalled reports whether the processor has not run for longer than the failure timeout, for example because
// a system call or a function of Serve blocks. The other members may then have gone on without it, so the results
// of Configuration, GroupMembers and Stats may be out of date. When the processor runs again, it remains
// stalled until it has a new configuration, or has kept the old one for two failure timeouts. A processor is also
// stalled if many shorter pauses keep it from excluding a silent member. Stalled never blocks.
func (p *Processor) Stalled() bool {
	confirmed := p.fresh.confirmed.Load()
	return confirmed != 0 && p.now()-confirmed > p.fresh.timeout.Load()
}

// noteStep records that the protocol runs. What the loop receives after a stall may have waited in the socket since
// the stall began. So the members stay in doubt until the failure detector has had time to exclude them.
func (p *Processor) noteStep(now int64) {
	f, timeout := &p.fresh, p.fresh.timeout.Load()
	if now-f.stepped > timeout && len(p.loop.core.MemberAddresses()) > 0 {
		f.doubtUntil = now + 2*timeout
	}
	if f.stepped = now; now >= f.doubtUntil && !p.loop.core.ExcusesSilence(now) {
		f.confirmed.Store(now)
	}
}

// noteConfiguration ends the doubt after a stall, because a new configuration has begun.
func (f *freshness) noteConfiguration() {
	f.doubtUntil = 0
	f.confirmed.Store(f.stepped)
}
