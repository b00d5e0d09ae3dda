package evs

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stampede/sock"
	"stampede/wire"
)

// linkSet is the links and the peers of a processor, which SetLinks changes.
type linkSet struct {
	net    Network
	linked LinkedNetwork // net, or nil if that cannot have several links

	config      atomic.Pointer[Config] // Processor.cfg with the changes of SetLinks
	stopLookups atomic.Pointer[context.CancelFunc]
	watch       sync.Once // starts watchNetwork

	// watched is set if the network opens and closes the links. Otherwise there is one link, and the
	// processor ends if that gets another address.
	watched atomic.Bool

	mu        sync.Mutex       // held during a check or a change; guards the fields below
	addresses []netip.AddrPort // address of each link as the protocol knows it; not valid for a closed link
	failures  []linkFailure
	layout    linkLayout
}

func (s *linkSet) init(c *Config, n Network) {
	s.net = n
	s.linked, _ = n.(LinkedNetwork)
	s.config.Store(c)
	s.watched.Store(s.linked != nil && (c.AwaitAddress || len(s.linked.Links()) > 1))
	s.addresses = s.presentAddresses()
	s.failures = make([]linkFailure, len(s.addresses))
}

func (s *linkSet) isWatched() bool { return s.watched.Load() }

// infos returns what the network says of each link.
func (s *linkSet) infos() []sock.LinkInfo {
	if !s.isWatched() {
		return []sock.LinkInfo{{Info: s.net.Info()}}
	}
	return s.linked.Links()
}

// presentAddresses returns the address that the network has on each link.
func (s *linkSet) presentAddresses() (all []netip.AddrPort) {
	for _, k := range s.infos() {
		all = append(all, k.Local)
	}
	return all
}

func (s *linkSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.layout.arp.Close()
}

// changingNetwork is a LinkedNetwork whose links can be added and removed.
type changingNetwork interface {
	LinkedNetwork
	PrepareLinks(sock.Config) (sock.LinkChange, error)
}

// SetLinks gives a running processor the links and the peers of c: Bind, BindName, Interface, Multicast, Links, Peers,
// PeerNames and PeerLinks. The other fields of c are ignored, and what Config returns stays the same. No message
// is lost, and the configuration does not change. A new link that cannot be opened is tried every second.
//
// SetLinks changes nothing and returns an error if a member would not be reached by any link that stays. So to
// move a cluster to another network, add the new link at all processors, and then remove the old one. The IP
// version, and whether there is multicast, cannot change. Before Start, SetLinks blocks.
func (p *Processor) SetLinks(ctx context.Context, c Config) error {
	if p.onLoop() {
		return ErrServing
	}
	if err := p.callInLoop(ctx, func() {}); err != nil {
		return err
	}
	s := &p.links
	s.mu.Lock()
	defer s.mu.Unlock()
	before, next := s.config.Load(), p.cfg
	next.Bind, next.BindName, next.Interface, next.Multicast, next.Links = c.Bind, c.BindName, c.Interface, c.Multicast, slices.Clone(c.Links)
	next.Peers, next.PeerNames, next.PeerLinks = slices.Clone(c.Peers), slices.Clone(c.PeerNames), maps.Clone(c.PeerLinks)
	next, err := next.Resolve()
	if err != nil {
		return err
	}
	changes := !slices.Equal(before.allLinks(), next.allLinks())
	if changes {
		err = p.changeLinks(ctx, &next)
	} else {
		s.config.Store(&next)
	}
	if err != nil || next.Multicast.IsValid() ||
		!changes && slices.Equal(before.Peers, next.Peers) && slices.Equal(before.PeerNames, next.PeerNames) {
		return err
	}
	p.requestCall(func() { p.loop.core.SetSeeds(p.seeds(next.Peers)) })
	p.followNames()
	return nil
}

// allLinks returns the first link of c and the others.
func (c *Config) allLinks() []Link {
	return append([]Link{{c.Bind, c.BindName, c.Interface, c.Multicast}}, c.Links...)
}

// changeLinks makes c the settings, and gives the network and the protocol its links. p.links.mu is held.
func (p *Processor) changeLinks(ctx context.Context, c *Config) error {
	s := &p.links
	n, ok := p.net.(changingNetwork)
	if !ok {
		return invalid("Config.Network", "its links cannot change")
	}
	sc, err := c.socketLinks()
	if err != nil {
		return err
	}
	change, err := n.PrepareLinks(sc)
	if err != nil {
		return socketError(err)
	}
	kept := slices.DeleteFunc(slices.Clone(change.From), func(i int) bool { return i < 0 })
	if len(kept) == 1 && len(change.From) == 1 && !s.isWatched() { // it is the same link in other words
		s.config.Store(c)
		return nil
	}
	if err := p.awaitReach(ctx, kept); err != nil {
		return err
	}
	var addresses []netip.AddrPort
	gone := p.callInLoop(context.Background(), func() { // not with ctx: the caller must learn whether the change was made
		if err = change.Apply(); err == nil {
			s.watched.Store(true)
			s.config.Store(c)
			addresses = s.presentAddresses()
			p.tellAddresses(addresses)
		}
	})
	if gone != nil {
		return gone
	}
	if err != nil {
		return socketError(err)
	}
	failures := make([]linkFailure, len(change.From))
	for i, from := range change.From {
		if from >= 0 {
			failures[i] = s.failures[from]
		}
	}
	s.addresses, s.failures = addresses, failures
	p.noteHost("")
	p.checkLinks()
	s.watch.Do(func() { go p.watchNetwork() })
	return nil
}

// awaitReach returns an error unless the links with the numbers in kept reach all members, or no open link is
// removed. It waits for a while, because the last change may just have added one of them.
func (p *Processor) awaitReach(ctx context.Context, kept []int) error {
	removed := slices.Clone(p.links.addresses)
	for _, i := range kept {
		removed[i] = netip.AddrPort{}
	}
	if removed = slices.DeleteFunc(removed, func(a netip.AddrPort) bool { return !a.IsValid() }); len(removed) == 0 {
		return nil
	}
	const tries, pause = 20, 100 * time.Millisecond
	for try := 1; ; try++ {
		var unreached []wire.ProcessorID
		if err := p.callInLoop(ctx, func() { unreached = p.loop.core.Unreached(p.now(), kept) }); err != nil || unreached == nil {
			return err
		}
		if try == tries || len(kept) == 0 {
			return fmt.Errorf("evs: cannot remove the links %v, because no other link works with the processors %v: "+
				"first add a link at all hosts, and wait until stampede links shows it both ways; or restart this processor", removed, unreached)
		}
		time.Sleep(pause)
	}
}
