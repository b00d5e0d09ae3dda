package bench

import (
	"context"
	"errors"
	"fmt"
)

// tries is the most times that one run is tried.
const tries = 5

// errAddressTaken is wrapped by the error of a try in which another program had the address of a host.
var errAddressTaken = errors.New("a host could not start")

// run runs a scenario, again if there is a reason to. The result lists the tries that it replaces.
func (b *bench) run(ctx context.Context, where *site, s *Scenario) (r Result) {
	if s.Load > 0 && s.Rate == 0 {
		r = newResult(s, b.env)
		r.Error = "no saturation was measured that this could be a share of"
		return r
	}
	var repeated []string
	for {
		r = newResult(s, b.env)
		err := b.try(ctx, where, s, &r)
		reason := reasonToRepeat(&r, err)
		if err != nil {
			r.Error = err.Error()
		}
		if errors.As(err, new(deliveryError)) {
			r.OrderFault = r.Error
		}
		if r.verdict() != runRight {
			if p := b.findPartition(ctx, where, s.IP); p != nil {
				r.addPartition(p)
			}
		}
		if reason != "" && r.partitioned == nil && len(repeated)+1 < tries && ctx.Err() == nil {
			repeated = append(repeated, reason)
			continue
		}
		if r.Repeated = repeated; repeated != nil {
			r.Tries = len(repeated) + 1
		}
		r.withhold()
		return r
	}
}

// reasonToRepeat returns why a try should be repeated and what its check found, or "". A try of Stampede that has started
// is never repeated. Nor is a failover that was measured, with any engine: the slow ones belong to the figures.
func reasonToRepeat(r *Result, err error) (reason string) {
	s, wrong := &r.asked, r.Wrong()
	switch {
	case errors.Is(err, errAddressTaken), err != nil && s.engine().peer:
		return fmt.Sprintf("%v; there was no order to check", err)
	case !s.engine().peer, s.killed() > 0, s.Pause > 0, wrong == nil && r.RateNotReached:
		return ""
	case wrong != nil && r.Changes > 0:
		reason = wrong.Error()
	case wrong == nil && (r.DeliveredPerS == 0 || r.LatencyUS == nil && s.Rate > 0):
		reason = "nothing was delivered or timed in the measured time"
		if r.showsOrder() {
			reason += "; the order was right"
		}
	}
	if reason != "" && r.LackedCPU != "" {
		reason += "; " + r.LackedCPU
	}
	return reason
}
