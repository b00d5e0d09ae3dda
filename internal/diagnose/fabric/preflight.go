package fabric

import (
	"context"
	"errors"
	"net/netip"

	"stampede/internal/diagnose/probe"
)

// Preflight is the result of the short test that precedes a benchmark.
type Preflight struct {
	// LinkRate is the rate in bits/s, with headers, to which the network has limited one flow from the first host to the
	// second. It is 0 if something else was the limit, such as a CPU.
	LinkRate float64

	result *Result
}

// RunPreflight finds out within seconds which hosts hear each other: by unicast at the port of their addresses, and by
// multicast at the next port, unless group is zero. Unlike Run, it fails if a host cannot take part, or if these
// ports are occupied. The caller ends the processes.
func RunPreflight(ctx context.Context, all []Host, group netip.Addr) (*Preflight, error) {
	o := &Options{Multicast: group, Flows: 1, Progress: func(string) {}}
	c, err := newCrew(ctx, all, o)
	switch {
	case len(c.absent) > 0:
		return nil, c.absent[0].Absent
	case err != nil:
		return nil, err
	case c.ports.Multicast != all[0].Address.Port()+1:
		return nil, errors.New("other programs occupy the ports on " + list(c.ports.note.About))
	}
	p := newPass(c, o, 1)
	if err := p.hearUnicast(ctx); err != nil {
		return nil, err
	}
	if err := p.hearMulticast(ctx, MulticastShort, probe.HeaderBytes); err != nil {
		return nil, err
	}
	rate, err := p.measureLinkRate(ctx)
	if err != nil {
		return nil, err
	}
	return &Preflight{LinkRate: rate, result: p.result}, nil
}

// measureLinkRate returns Preflight.LinkRate.
func (p *pass) measureLinkRate(ctx context.Context) (float64, error) {
	if err := p.measure(ctx, p.flood(UnicastAlone, 0, 1, 3*aloneTime), 0); err != nil {
		return 0, err
	}
	l := p.result.link(UnicastAlone, 0, 1)
	heldByNetwork := l.Ceiling > 0 && l.Rate > 0.75*l.Ceiling
	bytesPerTrip := l.Rate / 8 * l.TripUS / 1e6
	limitedByWindow := bytesPerTrip > float64(p.window(1, trainWindow)*p.bytes)/2
	if !heldByNetwork || limitedByWindow {
		return 0, nil
	}
	return l.Ceiling * float64(p.bytes+headerBytes) / float64(p.bytes), nil
}

// Faults says which of the first n hosts do not hear each other at all, and which lack only multicast.
func (p *Preflight) Faults(n int) (unicast, multicast []Finding) {
	j := newJudge(p.result.only(p.result.Hosts[:n]), nil)
	j.silence()
	silent := len(j.findings)
	j.noMulticast()
	return j.findings[:silent], j.findings[silent:]
}
