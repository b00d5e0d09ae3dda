package evs

import (
	"cmp"
	"os"

	"stampede/internal/protocol/groups"
)

// Handle opens a handle at this processor. Its first event is the present configuration,
// if there is one; a handle that joins groups before Start misses no message.
func (p *Processor) Handle(o HandleOptions) (*Handle, error) { return p.openHandle(o, nil) }

// RoutedHandle opens a handle that only joins and sends: r takes its events, in parts as with HandleOptions.InParts.
// All routed handles of a processor must have the same router. With OverflowBlock, senders wait while the outlet is
// full. Call wake when it no longer is, and when Router.Poll would return true again.
func (p *Processor) RoutedHandle(o HandleOptions, r Router, outlet Outlet) (h *Handle, wake func(), err error) {
	p.fanout.setRouter(r)
	o.InParts = true
	h, err = p.openHandle(o, outlet)
	return h, p.mailbox.wakeIfRunning, err
}

func (p *Processor) openHandle(o HandleOptions, outlet Outlet) (*Handle, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.QueueBytes == 0 && o.WhenFull == OverflowDisconnect {
		o.QueueBytes = disconnectQueue
	}
	name := cmp.Or(o.Name, programName())
	h := p.newLocal()
	h.name, h.pid = name[:min(len(name), groups.MaxName)], uint32(cmp.Or(o.PID, os.Getpid()))
	h.limit, h.whenFull = cmp.Or(o.QueueBytes, p.cfg.Limits.HistoryBytes/8), o.WhenFull
	h.outlet, h.changes, h.inParts = outlet, o.GroupChanges, o.InParts
	h.filter.Store(newFilter(o.AllGroups, nil))
	h.receives.Store(h.filter.Load())
	if err := p.fanout.add(h); err != nil {
		return nil, err
	}
	return &Handle{state: &h.state, backend: h}, nil
}

// newLocal returns a handle with ID 0 that can send, but gets no events.
func (p *Processor) newLocal() *local {
	return &local{
		limits: &p.cfg.Limits, clock: p.clock, life: p.life, mailbox: p.mailbox, turn: p.turn, out: p.out,
		fanout: p.fanout, votes: p.Quorum, fresh: p.fresh, wake: make(chan struct{}, 1),
	}
}
