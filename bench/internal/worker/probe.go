package worker

import (
	"context"
	"time"

	"stampede/evs"
)

// The size and the interval of the small messages beside a flood.
const (
	ProbeBytes    = 64
	ProbeInterval = 10 * time.Millisecond
)

// probe is a second client of each processor, in a group of its own. The one on the last host sends small agreed
// messages, whose latency shows what a flood costs the other users of a cluster.
type probe struct{ *Load }

// openProbe returns nil if the run has no probe.
func openProbe(ctx context.Context, p *evs.Processor, a Assignment) (*probe, error) {
	s := &a.Plan
	if !s.Probed {
		return nil, nil
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return nil, err
	}
	s.Workload = Workload{Senders: s.Hosts, Clients: 1, Size: ProbeBytes, Guarantee: evs.Agreed}
	l := NewLoad(h, &a)
	for host := 1; host < s.Hosts; host++ {
		l.check.expectNoMarker(host)
	}
	if a.Host < s.Hosts {
		s.Senders = 0
	}
	return &probe{l}, h.Join(ctx, evs.GroupNamed("bench-probe"))
}

// Run sends all messages of the measured time, however long the flood holds them up.
func (p *probe) Run(ctx context.Context, flood *Schedule) error {
	t := *flood
	t.Interval, t.Grace = float64(ProbeInterval), int64(MaxDrain)
	t.Enough = 0
	return p.Load.Run(ctx, &t)
}
