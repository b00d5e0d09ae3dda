package bench

import (
	"context"
	"time"

	"stampede/evs"
)

// The size and the interval of the small messages beside a flood.
const (
	probeBytes    = 64
	probeInterval = 10 * time.Millisecond
)

// probe is a second client of each processor, in a group of its own. The one on the last host sends small agreed
// messages, whose latency shows what a flood costs the other users of a cluster.
type probe struct{ *load }

// openProbe returns nil if the run has no probe.
func openProbe(ctx context.Context, p *evs.Processor, a assignment) (*probe, error) {
	s := &a.Scenario
	if !s.probed() {
		return nil, nil
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return nil, err
	}
	s.Stream = false
	s.Size, s.Senders, s.Clients, s.InFlight, s.Guarantee, s.Via = probeBytes, s.Hosts, 1, 0, "agreed", "receive"
	l := newLoad(h, &a)
	for host := 1; host < s.Hosts; host++ {
		l.check.expectNoMarker(host)
	}
	if a.Host < s.Hosts {
		s.Senders = 0
	}
	return &probe{l}, h.Join(ctx, evs.GroupNamed("bench-probe"))
}

// run sends all messages of the measured time, however long the flood holds them up.
func (p *probe) run(ctx context.Context, flood *schedule) error {
	t := *flood
	t.Interval, t.Grace = float64(probeInterval), int64(maxDrain)
	return p.load.run(ctx, &t)
}
