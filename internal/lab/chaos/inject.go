package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/lab"
)

// disturbances are what keeps a host from taking part although its processor runs.
type disturbances struct {
	paused      *process              // process that is stopped by SIGSTOP; nil if none is
	downs       int                   // number of active faults of the kind Down, which keeps all the host's network interfaces down
	loss        [lab.MaxLinks]float64 // packet loss in percent that is currently set, indexed by link
	startWhenUp bool                  // whether the host's processor must be started as soon as its network interfaces are up
	full        atomic.Int32          // number of active faults that keep the disk full; above 0, the processor may exit by itself
	absences    []absence
}

// absence is a period in which a host's processor was alive, but paused or without a network.
type absence struct{ from, to int64 } // wall clock, ns; to is 0 while it lasts

// note updates absences. It must be called after each change of paused or downs.
func (h *disturbances) note(now int64) {
	last := len(h.absences) - 1
	lasts := last >= 0 && h.absences[last].to == 0
	switch absent := h.paused != nil || h.downs > 0; {
	case absent && !lasts:
		h.absences = append(h.absences, absence{from: now})
	case !absent && lasts:
		h.absences[last].to = now
	}
}

// step makes a fault begin or end. Where another fault has left nothing to do, because
// the processor is dead already, it does nothing.
func (c *cluster) step(ctx context.Context, f *Fault, begins bool) (err error) {
	if f.Kind == Sequencer && begins {
		id, err := c.sequencer(ctx)
		if err != nil || id == 0 {
			return err
		}
		f.Hosts = []int{id}
	}
	var h *host
	if len(f.Hosts) > 0 {
		h = c.hosts[f.Hosts[0]]
	}
	switch f.Kind {
	case Power:
		for _, h := range c.hosts[1:] {
			if begins {
				err = errors.Join(err, c.cutPower(h))
			} else {
				err = errors.Join(err, c.restart(h))
			}
		}
	case Kill, Sequencer, Restarts, Forget, Leave:
		switch {
		case h == nil: // there was no sequencer
		case !begins:
			err = c.restart(h)
		case f.Kind == Forget:
			err = c.cutPower(h)
		case f.Kind != Leave:
			err = c.kill(h)
		case h.run != nil && h.paused == nil && h.full.Load() == 0 && !c.disturbed(h, Hang): // otherwise it may not be able to leave
			err = h.leave()
		}
	case Pause:
		err = h.pause(begins)
	case Down:
		err = c.setDown(ctx, h, begins)
	case Full:
		err = c.setFull(h, begins)
	case Clock:
		c.setPresent(f, begins)
		for _, id := range f.Hosts {
			err = errors.Join(err, c.moveClock(c.hosts[id]))
		}
	case Hang, Slow:
		if begins && f.Kind == Hang {
			err = h.awaitLeave() // it would wait for the disk
		}
		c.setPresent(f, begins)
		c.applyToHost(h)
	case Cable, Switch, IfDown, Flap:
		c.setPresent(f, begins)
		err = c.applyToLink(ctx, f)
	default:
		c.setPresent(f, begins)
		err = c.applyToNetwork(ctx)
	}
	if err != nil {
		return fmt.Errorf("%v: %w", f, err)
	}
	return nil
}

func (c *cluster) setPresent(f *Fault, present bool) {
	if present {
		c.present = append(c.present, f)
	} else {
		c.present = slices.DeleteFunc(c.present, func(other *Fault) bool { return other == f })
	}
}

func (c *cluster) kill(h *host) error {
	err := h.kill()
	h.startWhenUp, h.paused = false, nil
	h.note(wallClock())
	return err
}

// cutPower kills the processor. If it has a disk with faults, its client is killed, too, and what was not synced is lost.
func (c *cluster) cutPower(h *host) (err error) {
	if h.disk != nil && h.run != nil {
		h.expectEnd()
		all := []*process{h.run}
		if h.client != nil {
			all = append(all, h.client)
		}
		for _, p := range all {
			err = errors.Join(err, p.Signal(os.Kill))
		}
		h.disk.Off()
		for _, p := range all {
			<-p.Ended()
		}
		h.disk.On()
		h.client = nil
	}
	return errors.Join(err, c.kill(h))
}

// restart starts a processor that is dead, or is leaving. While the interface is down it
// would refuse to start. It is started when the network is there, as on a machine that
// boots.
func (c *cluster) restart(h *host) error {
	if err := h.awaitLeave(); err != nil {
		return err
	}
	h.startWhenUp = h.run == nil && h.downs > 0
	if h.run != nil || h.startWhenUp {
		return nil
	}
	return c.start(h)
}

// pause stops the processor, or lets it continue.
func (h *host) pause(stop bool) error {
	p, signal := h.paused, syscall.SIGCONT
	if stop {
		if h.run == nil || h.run.expected.Load() { // one that is leaving is waited for
			return nil
		}
		p, signal = h.run, syscall.SIGSTOP
		h.paused = p
	} else {
		h.paused = nil
	}
	h.note(wallClock())
	if p == nil {
		return nil
	}
	return p.Signal(signal)
}

// setDown takes the interface down, or up when no fault holds it down any more. A processor that is starting may not have
// its sockets yet, and would refuse to start. So it is killed, and started again when the network is there.
func (c *cluster) setDown(ctx context.Context, h *host, down bool) (err error) {
	if down {
		h.downs++
		h.note(wallClock())
		if h.run != nil && !h.traced() {
			err = c.kill(h)
			h.startWhenUp = true
		}
		if h.downs == 1 {
			err = errors.Join(err, h.labHost.Down(ctx))
		}
		return err
	}
	if h.downs--; h.downs > 0 {
		return nil
	}
	err = h.labHost.Up(ctx)
	h.note(wallClock())
	if err == nil && h.startWhenUp {
		err = c.restart(h)
	}
	return err
}

// setFull makes the disk of a host full, or makes room again when no fault keeps it full any more. A replica that cannot write
// ends, and its program with it. So the processor is then started again.
func (c *cluster) setFull(h *host, full bool) error {
	if full {
		if err := h.awaitLeave(); err != nil { // on a full disk it could end in another way
			return err
		}
		h.full.Add(1)
		h.disk.SetFull(true)
		return nil
	}
	if h.full.Load() > 1 {
		h.full.Add(-1)
		return nil
	}
	var crash error
	if h.run != nil && h.run.crashed() {
		crash = failure{h.run.Death()}
	}
	err := errors.Join(crash, c.kill(h))
	h.disk.SetFull(false)
	h.full.Add(-1)
	if err == nil {
		err = c.restart(h)
	}
	return err
}

// disturbed reports whether a fault of a kind is present at a host.
func (c *cluster) disturbed(h *host, k Kind) bool {
	return slices.ContainsFunc(c.present, func(f *Fault) bool { return f.Kind == k && f.Hosts[0] == h.id })
}

// clockAhead returns how far the clock of a host is ahead.
func (c *cluster) clockAhead(h *host) (ahead time.Duration) {
	for _, f := range c.present {
		if f.Kind == Clock && slices.Contains(f.Hosts, h.id) {
			ahead += f.Ahead
		}
	}
	return ahead
}

// moveClock sets the clock of a host. The times of a trace count from one reading of that clock, and a processor that is
// starting may take it before or after this jump. So it is killed, and started again.
func (c *cluster) moveClock(h *host) error {
	if h.run == nil || h.traced() {
		c.applyToHost(h)
		return nil
	}
	err := c.kill(h)
	c.applyToHost(h)
	return errors.Join(err, c.restart(h))
}

// applyToHost makes the disk and the clock of a host what the present faults make of them together.
func (c *cluster) applyToHost(h *host) {
	if h.clock != nil {
		h.clock.Set(c.clockAhead(h))
	}
	if h.disk != nil {
		var delay time.Duration
		for _, f := range c.present {
			if f.Kind == Slow && f.Hosts[0] == h.id {
				delay = max(delay, f.Delay)
			}
		}
		h.disk.SetDelay(delay)
		h.disk.SetHangs(c.disturbed(h, Hang))
	}
}

// applyToNetwork makes the network what the present faults make of it together.
func (c *cluster) applyToNetwork(ctx context.Context) error {
	var cuts []lab.Cut
	for i := range c.hosts[1].labHost.Links {
		here := slices.DeleteFunc(slices.Clone(c.present), func(f *Fault) bool { return f.On != 0 && f.On != i+1 })
		cutsHere, losses := network(here, len(c.hosts))
		for _, cut := range cutsHere {
			cut.Link = i + 1
			cuts = append(cuts, cut)
		}
		for _, h := range c.hosts[1:] {
			if h.loss[i] != losses[h.id] {
				if err := h.labHost.Links[i].Loss(ctx, losses[h.id]); err != nil {
					return err
				}
				h.loss[i] = losses[h.id]
			}
		}
	}
	return c.lab.Cut(ctx, cuts...)
}

// network returns what faults do to the network together. Of several losses at a host,
// in percent, the worst counts.
func network(faults []*Fault, hosts int) (cuts []lab.Cut, losses []float64) {
	losses = make([]float64, hosts)
	var all []int
	for id := 1; id < hosts; id++ {
		all = append(all, id)
	}
	for _, f := range faults {
		cuts = append(cuts, lab.Between(f.Groups...)...)
		cuts = append(cuts, lab.OneWay(f.Hosts, f.Others)...)
		switch f.Kind.onAllLinks() {
		case Loss:
			for _, id := range f.Hosts {
				losses[id] = max(losses[id], f.Percent)
			}
		case Multicast:
			for _, cut := range lab.OneWay(f.Hosts, all) {
				cut.Multicast = true
				cuts = append(cuts, cut)
			}
		}
	}
	return cuts, losses
}

// endFaults ends all faults and starts the processors that are dead.
func (c *cluster) endFaults(ctx context.Context) error {
	c.present = nil
	if err := c.applyToNetwork(ctx); err != nil {
		return err
	}
	for _, h := range c.hosts[1:] {
		c.applyToHost(h)
		if err := h.pause(false); err != nil {
			return err
		}
		for h.downs > 0 {
			if err := c.setDown(ctx, h, false); err != nil {
				return err
			}
		}
		for h.full.Load() > 0 {
			if err := c.setFull(h, false); err != nil {
				return err
			}
		}
	}
	return c.startAll()
}
