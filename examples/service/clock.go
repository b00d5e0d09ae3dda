package service

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"stampede/evs"
)

// Clock has the time on which the replicas of a service agree: the median of their clocks. So one wrong clock has no effect, even if it is
// that of this host. Each replica tells the others its time once a second. The zero value has the time of this host.
type Clock struct {
	Wall func() time.Time // returns the time on this host's own clock; default: time.Now

	settled  chan struct{} // closed when another replica has reported its time, or after a second without a report
	settle   func()
	only     func() bool // reports whether this replica is the service's only voter
	mu       sync.Mutex
	reports  map[evs.ProcessorID]report // the latest of each replica
	hasOther bool                       // whether another replica has ever reported its time
}

const (
	reportInterval = time.Second
	// driftDivisor says by which part two clocks may differ in their speed. NTP slews a clock by at most half of that.
	driftDivisor = 1000
)

// report is a message with a replica's time.
type report struct {
	told    time.Time // the time in the message
	arrived time.Time // for its monotonic reading
	shown   time.Time // what the replica's clock showed at the arrival, which is after told if the message was late
}

// followedBy returns the next report of the same replica. own is the time of this host.
//
// A late report would set the agreed time back, and keys with a deadline from that time would expire early once it has caught
// up. So the previous report continues, as far as this host's clock confirms that. It continues a little slower, so that a
// drift of the clocks cannot add up.
func (r report) followedBy(next report, own time.Time) report {
	if r.told.Sub(next.told) > reportInterval { // Reports arrive in order, so that clock was set back.
		return next
	}
	age := next.arrived.Sub(r.arrived)
	continued := r.shown.Add(age - age/driftDivisor)
	if own.Before(continued) {
		continued = own
	}
	if continued.After(next.told) {
		next.shown = continued
	}
	return next
}

// Now returns the time. Right after the start it waits until another replica has told its time, up to a second. After that it returns the zero
// time until one has: the clock of this host may be wrong. Only a replica that is the only voter needs no other.
func (c *Clock) Now() time.Time {
	if c.settled != nil {
		<-c.settled
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.only != nil && !c.hasOther && !c.only() {
		return time.Time{}
	}
	if len(c.reports) == 0 {
		return c.wall()
	}
	now := time.Now()
	times := make([]time.Time, 0, len(c.reports))
	for _, r := range c.reports {
		times = append(times, r.shown.Add(now.Sub(r.arrived)))
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2] // of two, the one that is behind: what has expired is gone
}

func (c *Clock) wall() time.Time {
	if c.Wall != nil {
		return c.Wall()
	}
	return time.Now()
}

// start begins to use the clocks of the others: Now waits for them.
func (c *Clock) start() {
	c.settled = make(chan struct{})
	c.reports = map[evs.ProcessorID]report{}
	c.settle = sync.OnceFunc(func() { close(c.settled) })
}

// run tells the others the time and hears theirs, until ctx or h ends. Each message is a byte that is 1 if the others should answer at once,
// and the time in ns since 1970.
func (c *Clock) run(ctx context.Context, h *evs.Handle, name string) error {
	defer h.Close() // senders would wait for a handle that nobody receives from
	defer c.settle()
	all := []evs.Group{evs.GroupNamed(name + "#time")}
	tell := func(ask byte) {
		h.TryMcastGroups(evs.FIFO, all, binary.LittleEndian.AppendUint64([]byte{ask}, uint64(c.wall().UnixNano())))
	}
	if err := h.Join(ctx, all...); err != nil {
		return err
	}
	tell(1)
	late := time.AfterFunc(time.Second, c.settle)
	defer late.Stop()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for tick := time.NewTicker(reportInterval); ; {
			select {
			case <-tick.C:
				tell(0)
			case <-ctx.Done():
				tick.Stop()
				return
			}
		}
	}()
	return h.Serve(ctx, func(events []evs.Event) error {
		for i := range events {
			switch e := &events[i]; {
			case e.Kind == evs.Regular:
				c.keep(e.Config.Members)
				tell(1)
			case e.Kind == evs.Deliver && len(e.Payload) == 9:
				other := e.Sender != h.Self().ID
				c.hear(e.Sender, time.Unix(0, int64(binary.LittleEndian.Uint64(e.Payload[1:]))), other)
				if other {
					c.settle()
					if e.Payload[0] == 1 {
						tell(0)
					}
				}
			}
		}
		return nil
	})
}

func (c *Clock) hear(from evs.ProcessorID, t time.Time, other bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasOther = c.hasOther || other
	r := report{told: t, arrived: time.Now(), shown: t}
	if previous, ok := c.reports[from]; ok {
		r = previous.followedBy(r, c.wall().Round(0)) // Without its monotonic reading, which would hide a step of the clock.
	}
	c.reports[from] = r
}

// keep forgets the clocks of processors that are gone. A processor that is alone keeps all: its own clock may be wrong, and the others may
// still apply the commands that it gives meanwhile.
func (c *Clock) keep(members []evs.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(members) == 1 {
		return
	}
	maps.DeleteFunc(c.reports, func(id evs.ProcessorID, _ report) bool {
		return !slices.ContainsFunc(members, func(m evs.Member) bool { return m.ID == id })
	})
}
