// Package throughput computes how many messages a second a cluster delivers, from what
// each step costs a processor: for more hosts, and faster networks, than there are to
// measure. It also computes the traffic of an idle cluster, and how long the first start and a
// crash take.
//
// The processors are real ones (package core); time is computed. Every host has a
// core, which a pass of its loop keeps busy for the cost of what was done in it, the
// kernel's work included. Datagrams travel meanwhile. Senders keep their queues full, or
// send at a rate.
//
//	host                     link                 switch         link, receiver
//	┌───────────────┐        ┌───────────────┐    ┌─────────┐    ┌───────────┐
//	│ pass: receive,│ train  │ rate, one way │    │ a queue │    │ socket    │
//	│ step, send, … ├───────►│ at a time     ├───►│ for each├───►│ buffer of ├─► pass
//	└───────────────┘        └───────────────┘    │ port    │    │ N bytes   │
//	                                              └─────────┘    └───────────┘
//
// By default the queues of the switch have no limit: the senders together have no more in flight
// than the window. A full socket buffer drops trains and counts them.
//
// The model leaves out how long a loop takes to wake up (it counts the CPU time,
// not the delay), the moderation of interrupts, caches that are colder with more hosts,
// and other load. The same Run with the same Costs has the same Result, to the last bit,
// unless it is Timed.
//
// Calibrate measures the costs.
package throughput

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"stampede/evs"
	"stampede/internal/protocol/core"
	"stampede/internal/sim/netmodel"
	"stampede/wire"
)

// Run describes what to compute. The zero value of a field that has a default means the
// default.
type Run struct {
	Hosts   int     `json:"hosts"`
	Senders int     `json:"senders"`                 // number of hosts that send, counted from the first; default all
	Size    int     `json:"size"`                    // size of each message in bytes
	Link    float64 `json:"link_bits_per_s"`         // bandwidth of each host's link in bits per second, in each direction; 0 = no limit
	Shared  int     `json:"shared_cores"`            // number of cores that all hosts share, as namespaces on one machine do; 0 = one core for each host
	Lone    bool    `json:"without_trains"`          // whether the kernels handle each datagram separately, as without UDP_SEGMENT and UDP_GRO
	MTU     int     `json:"mtu"`                     // size of the largest IP packet in bytes; default 1500
	Window  int     `json:"window_bytes"`            // bytes that all senders together may have in flight, as in evs.Limits.WindowBytes
	Buffer  int     `json:"receive_buffer"`          // size of a socket's receive buffer in bytes, including the kernel's overhead; default 16 MiB
	Port    int     `json:"switch_buffer,omitempty"` // bytes that may wait at a port of the switch; 0 = no limit
	Seed    uint64  `json:"seed"`                    // seed of the random times at which hosts start and begin to send
	Warmup  int64   `json:"warmup_ns"`               // simulated ns before the measurement begins; default 50 ms, or 300 ms for an idle cluster
	Measure int64   `json:"measured_ns"`             // simulated ns that the measurement lasts; default 100 ms, or 600 ms for an idle cluster

	// Links is the number of networks; 0 = 1. The links of a host share one rate and one socket buffer.
	Links int `json:"links,omitempty"`

	Conditions `json:"-"`

	// FixedWindow turns congestion control off.
	FixedWindow bool `json:"-"`

	// The load is a flood of AGREED messages, unless:
	Idle bool    `json:"idle,omitempty"`       // whether the cluster is idle: no host sends messages
	Rate float64 `json:"rate_per_s,omitempty"` // messages per second that each sender sends; 0 = as many as possible
	Safe bool    `json:"safe,omitempty"`       // whether messages are sent with the guarantee SAFE instead of AGREED

	Crash      bool    `json:"crash,omitempty"`      // whether the sequencer crashes after the measurement
	Acquainted bool    `json:"acquainted,omitempty"` // whether the hosts start with each other's addresses already confirmed, and so skip that handshake
	Slowdown   float64 `json:"slowdown,omitempty"`   // factor by which all CPU costs are multiplied; 0 = 1
	Jitter     int64   `json:"jitter_ns,omitempty"`  // largest random delay, in ns, with which a timer fires

	// Timed makes the protocol take the CPU time that it takes on this machine. The costs
	// were measured in floods, and leave out what a change of the configuration computes.
	Timed bool `json:"timed,omitempty"`
}

const (
	ms            = 1_000_000 // one millisecond in ns
	maxHosts      = 512
	maxSize       = 1 << 20
	defaultMTU    = 1500
	defaultBuffer = 16 << 20    // default receive buffer in bytes: the kernel doubles the 8 MiB that package sock requests
	sendBuffer    = 8 << 20     // bytes that may wait in a socket's send buffer for the link
	queueBytes    = 512 << 10   // size of the send queue in bytes, as package evs has it by default
	historyBytes  = 16 << 20    // bytes kept for retransmission in a small cluster, as package evs has it by default
	historyOfHost = 2 << 20     // bytes kept for retransmission for each host of a large cluster, as package evs has it by default
	wireBytes     = 1 << 30     // bytes reserved for packets in transit; only the part in use takes physical memory
	headers       = 20 + 8      // bytes of the IPv4 (RFC 791) and UDP (RFC 768) headers
	linkDelay     = 5_000       // one-way delay in ns between two hosts: cables, switch and network cards
	phaseTimeout  = 20_000 * ms // simulated ns allowed for forming a configuration, or for the last deliveries
)

func (r Run) withDefaults() Run {
	r.Senders = cmp.Or(r.Senders, r.Hosts)
	r.MTU = cmp.Or(r.MTU, defaultMTU)
	r.Window = cmp.Or(r.Window, core.DefaultWindow(r.Hosts))
	r.Buffer = cmp.Or(r.Buffer, defaultBuffer)
	if r.Idle {
		r.Size = cmp.Or(r.Size, 1)
		r.Warmup, r.Measure = cmp.Or(r.Warmup, 300*ms), cmp.Or(r.Measure, 600*ms) // several Beacons of each host
	}
	r.Warmup = cmp.Or(r.Warmup, 50*ms)
	r.Measure = cmp.Or(r.Measure, 100*ms)
	return r
}

// failureTimeout is evs's default. A plain flood has more, since it may fill a slow link.
func (r Run) failureTimeout() int64 {
	if r.Idle || r.Rate > 0 || r.Crash || r.Quiet {
		return int64(evs.DefaultFailureTimeout)
	}
	return 3_000 * ms
}

// Check returns an error for the first field that is not valid.
func (r Run) Check() error {
	r = r.withDefaults()
	for _, f := range []struct {
		name        string
		v, min, max int
	}{
		{"hosts", r.Hosts, 1, maxHosts},
		{"size", r.Size, 1, maxSize},
		{"mtu", r.MTU, 576, 9000},
		{"window", r.Window, 576, 1 << 30},
		{"receive buffer", r.Buffer, 4096, 1 << 30},
		{"switch buffer", r.Port, 0, 1 << 30},
		{"links", r.Links, 0, wire.MaxAddresses},
		{"shared-cores", r.Shared, 0, maxHosts},
	} {
		if f.v < f.min || f.v > f.max {
			return fmt.Errorf("%s %d: not within %d to %d", f.name, f.v, f.min, f.max)
		}
	}
	switch {
	case r.Senders < 1 || r.Senders > r.Hosts:
		return fmt.Errorf("senders %d of %d hosts: at least one, and no more than there are", r.Senders, r.Hosts)
	case r.Link != 0 && (r.Link < 1e6 || r.Link > 1e13):
		return fmt.Errorf("link of %g bits/s: not within 1 Mbit/s to 10 Tbit/s", r.Link)
	case r.Link != 0 && r.Shared > 0:
		return fmt.Errorf("a link of %g bits/s between hosts that share cores: a lab's bridge has no rate", r.Link)
	case !(r.Rate == 0 || r.Rate >= 0.1 && r.Rate <= 1e7):
		return fmt.Errorf("rate of %g messages/s: not within 0.1 to 10 million", r.Rate)
	case !(r.Slowdown == 0 || r.Slowdown >= 0.01 && r.Slowdown <= 1000):
		return fmt.Errorf("slowdown %g: not within 0.01 to 1000", r.Slowdown)
	case r.Jitter < 0 || r.Jitter > int64(time.Second):
		return fmt.Errorf("jitter %v: not within 0 to 1s", time.Duration(r.Jitter))
	case r.Crash && r.Hosts < 2:
		return errors.New("crash needs at least 2 hosts")
	case r.Warmup < 0 || r.Measure < 1 || r.Warmup+r.Measure > int64(time.Minute):
		return fmt.Errorf("warm-up of %v and measured time of %v: not within 1 ns to a minute", time.Duration(r.Warmup), time.Duration(r.Measure))
	}
	return nil
}

// Compute does a run. It returns an error if a message was lost or delivered twice, if
// hosts delivered in different orders, or if the run did not end.
func Compute(ctx context.Context, r Run, c *Costs) (Result, error) {
	c = c.times(cmp.Or(r.Slowdown, 1))
	o, err := r.do(ctx, c, nil, 0)
	if err != nil {
		return Result{}, err
	}
	return r.withDefaults().result(o, c), nil
}

// outcome is what was counted in a run.
type outcome struct {
	tallies []tally // counters of each host for the measured period
	start   Change
	crash   *Change
}

// do does a run. stopwatch and tick are those of world.
func (r Run) do(ctx context.Context, c *Costs, stopwatch func() int64, tick int64) (o outcome, err error) {
	if err := r.Check(); err != nil {
		return o, err
	}
	if r.Timed {
		runtime.LockOSThread() // for threadTime
		defer runtime.UnlockOSThread()
	}
	w := newWorld(r.withDefaults(), c, stopwatch, tick)
	defer w.unmap()
	if o.start = w.form(ctx); w.failure != nil {
		return o, w.failure
	}
	if !w.Idle {
		for _, h := range w.hosts[:w.Senders] {
			w.beginSending(h, w.Size, w.Rate)
		}
	}
	last := w.hosts[w.Hosts-1]
	if w.Quiet {
		w.beginSending(last, 64, 100)
	}
	if w.Bulk {
		last.bulk = netmodel.Flow{Queue: &last.port, Line: w.port(last, netmodel.PacketBytes), RoundTrip: 2 * w.delay()}
		last.bulk.Start(&w.Agenda, w.rng)
	}
	w.advance(ctx, w.Warmup, nil)
	for _, h := range w.hosts {
		h.beginTally()
	}
	w.advance(ctx, w.Measure, nil)
	for _, h := range w.hosts {
		o.tallies = append(o.tallies, h.endTally())
	}
	if w.Crash {
		w.checkTogether()
		w.crashSequencer()
		o.crash = new(w.form(ctx))
	}
	last.bulk.Stop()
	w.drain(ctx)
	return o, w.failure
}

// beginSending lets a host send messages of a size, at a rate or, if that is 0, as a flood.
func (w *world) beginSending(h *host, size int, rate float64) {
	h.body, h.rate = make([]byte, size), rate
	w.At(w.Now+w.rng.Int64N(ms), func() { h.sends, h.nextMessage = true, w.Now; w.wake(h) })
}

// form lets time pass until all hosts are in one configuration.
func (w *world) form(ctx context.Context) (c Change) {
	if w.failure != nil {
		return c
	}
	began := w.Now
	for _, h := range w.hosts {
		h.beginTally()
	}
	if !w.advance(ctx, phaseTimeout, w.formed) {
		w.failf("%d hosts form no configuration in %v", len(w.hosts), time.Duration(phaseTimeout))
	}
	c.Nanos = w.Now - began
	n := float64(len(w.hosts))
	for _, h := range w.hosts {
		t := h.endTally()
		c.FailedAttempts = max(c.FailedAttempts, t.failedAttempts)
		c.Received += float64(t.received) / n
		c.ReceivedBytes += float64(t.work[Receive].bytes) / n
		c.Busy += float64(t.busy) / n
	}
	return c
}

// crashSequencer stops the sequencer for ever. What it has sent still arrives.
func (w *world) crashSequencer() {
	i := w.hosts[0].core.Session().Sequencer() - 1
	w.hosts[i].crashed = true
	w.hosts = append(w.hosts[:i], w.hosts[i+1:]...)
}

// drain stops the senders, and checks that all hosts deliver all messages, in one order.
func (w *world) drain(ctx context.Context) {
	w.draining = true
	if !w.advance(ctx, phaseTimeout, w.drained) {
		w.failf("some messages were not delivered")
	}
	first := w.hosts[0]
	for _, h := range w.hosts {
		if h.hash != first.hash {
			w.failf("hosts %d and %d delivered in different orders", first.id, h.id)
		}
		if h.deliveredOwn > h.accepted {
			w.failf("host %d delivered a message twice", h.id)
		}
	}
	w.checkTogether()
}

// checkTogether fails the run unless all hosts are in one configuration.
func (w *world) checkTogether() {
	for _, h := range w.hosts {
		if !h.inOne(len(w.hosts)) {
			w.failf("host %d has left the configuration", h.id)
		}
	}
}

// inOne reports whether the host is in a configuration of n members.
func (h *host) inOne(n int) bool {
	s := h.core.Session()
	return s != nil && len(s.Members()) == n
}

// formed reports whether all hosts are in one configuration.
func (w *world) formed() bool {
	for _, h := range w.hosts {
		if !h.inOne(len(w.hosts)) {
			return false
		}
	}
	return true
}

// drained reports whether each host has delivered its messages, and as many in all as the others.
func (w *world) drained() bool {
	for _, h := range w.hosts {
		if h.deliveredOwn < h.accepted || h.delivered != w.hosts[0].delivered {
			return false
		}
	}
	return true
}
