package replica

import "sync/atomic"

// callPlug holds back the next batch of Do while the callers of the last one wake up, because they often call again at
// once. Otherwise the first command would leave alone, and all others would wait for its fsync as well as their own.
// Nothing waits for a caller that does not call again, and full batches always leave.
type callPlug struct {
	waking atomic.Int64 // number of answered callers that have not returned yet

	// The driver's lock guards the rest.
	lane  *lane[callList] // nil if the replica has no disk
	until int64           // time after which the next call or step releases the lane, even if some callers have not returned
}

// hold plugs the lane before the calls of a batch are answered.
func (p *callPlug) hold(now int64, answered *callList) {
	if p.lane == nil || answered.waiting < 2 {
		return
	}
	p.waking.Add(int64(answered.waiting))
	for _, c := range answered.calls {
		c.holdsPlug = true
	}
	if !p.lane.plugged {
		p.until = now + int64(maxPlugTime)
		p.lane.plugged = true
		p.lane.schedule()
	}
}

// noteReturn notes that an answered call returns. It reports whether release is due, and needs no lock.
func (p *callPlug) noteReturn(c *call) bool { return c.holdsPlug && p.waking.Add(-1) == 0 }

// release unplugs the lane if all callers have returned, or if they take too long.
func (p *callPlug) release(now int64) {
	if p.lane != nil && p.lane.plugged && (p.waking.Load() == 0 || now >= p.until) {
		p.lane.plugged = false
		p.lane.schedule()
	}
}
