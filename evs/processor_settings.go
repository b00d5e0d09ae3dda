package evs

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// SetExpected replaces Config.Expect, because the cluster gets or loses a machine. Call it at each
// processor. The memory that New has reserved stays the same, and so does what Config returns.
func (p *Processor) SetExpected(e Expected) error {
	e.Count = cmp.Or(e.Count, len(e.IDs))
	if err := e.validate(&p.cfg); err != nil {
		return err
	}
	e.IDs = slices.Clone(e.IDs)
	p.stats.setExpected(e)
	p.mailbox.post((*loop).followExpected) // of several calls at the same time, one wins
	return nil
}

// SetFailureTimeout replaces Config.FailureTimeout. Call it at each processor. If the timeout is shorter than
// the one that Config returns, which stays the same, the intervals of Config.Protocol shrink as far as necessary.
func (p *Processor) SetFailureTimeout(timeout time.Duration) error {
	if err := within("FailureTimeout", timeout, minFailureTimeout, maxFailureTimeout); err != nil {
		return err
	}
	p.fresh.wanted.Store(int64(timeout))
	p.mailbox.post((*loop).followTimeout) // of several calls at the same time, one wins
	return nil
}

// SetLinks gives a running processor the links and the peers of c: Bind, BindName, Interface, Multicast, Links, Peers,
// PeerNames and PeerLinks. The other fields of c are ignored, and what Config returns stays the same. No message
// is lost, and the configuration does not change. A new link that cannot be opened is tried every second.
//
// SetLinks changes nothing and returns an error if a member would not be reached by any link that stays. So to
// move a cluster to another network, add the new link at all processors, and then remove the old one. The IP
// version, and whether there is multicast, cannot change. Before Start, SetLinks blocks.
func (p *Processor) SetLinks(ctx context.Context, c Config) error { return p.watcher.setLinks(ctx, c) }
