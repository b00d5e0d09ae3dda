package evs

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"stampede/wire"
)

// setLinks is Processor.SetLinks.
func (w *watcher) setLinks(ctx context.Context, c Config) error {
	if err := w.turn.call(ctx, func(*loop) {}); err != nil {
		return err
	}
	s := w.links
	w.mu.Lock()
	defer w.mu.Unlock()
	before, next := s.config.Load(), *s.opened
	next.Bind, next.BindName, next.Interface, next.Multicast, next.Links = c.Bind, c.BindName, c.Interface, c.Multicast, slices.Clone(c.Links)
	next.Peers, next.PeerNames, next.PeerLinks = slices.Clone(c.Peers), slices.Clone(c.PeerNames), maps.Clone(c.PeerLinks)
	next, err := next.Resolve()
	if err != nil {
		return err
	}
	changes := !slices.Equal(before.allLinks(), next.allLinks())
	if changes {
		err = w.changeLinks(ctx, &next)
	} else {
		s.config.Store(&next)
	}
	if err != nil || next.Multicast.IsValid() ||
		!changes && slices.Equal(before.Peers, next.Peers) && slices.Equal(before.PeerNames, next.PeerNames) {
		return err
	}
	w.mailbox.post(func(l *loop) { l.setPeers(next.Peers) })
	w.followNames()
	return nil
}

// changeLinks makes c the settings, and gives the network and the protocol its links. w.mu is held.
func (w *watcher) changeLinks(ctx context.Context, c *Config) error {
	s := w.links
	if w.net.changing == nil {
		return invalid("Config.Network", "its links cannot change")
	}
	sc, err := c.socketLinks()
	if err != nil {
		return err
	}
	change, err := w.net.changing.PrepareLinks(sc)
	if err != nil {
		return socketError(err)
	}
	kept := slices.DeleteFunc(slices.Clone(change.From), func(i int) bool { return i < 0 })
	if len(kept) == 1 && len(change.From) == 1 && !s.isWatched() { // it is the same link in other words
		s.config.Store(c)
		return nil
	}
	if err := w.awaitReach(ctx, kept); err != nil {
		return err
	}
	var addresses []netip.AddrPort
	gone := w.turn.call(context.Background(), func(l *loop) { // not with ctx: the caller must learn whether the change was made
		if err = change.Apply(); err == nil {
			s.watched.Store(true)
			s.config.Store(c)
			addresses = s.presentAddresses()
			l.setAddresses(addresses)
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
			failures[i] = w.failures[from]
		}
	}
	w.addresses, w.failures = addresses, failures
	w.stats.setHostProblem("")
	w.checkLinks()
	return nil
}

// awaitReach returns an error unless the links with the numbers in kept reach all members, or no open link is
// removed. It waits for a while, because the last change may just have added one of them.
func (w *watcher) awaitReach(ctx context.Context, kept []int) error {
	removed := slices.Clone(w.addresses)
	for _, i := range kept {
		removed[i] = netip.AddrPort{}
	}
	if removed = slices.DeleteFunc(removed, func(a netip.AddrPort) bool { return !a.IsValid() }); len(removed) == 0 {
		return nil
	}
	const tries, pause = 20, 100 * time.Millisecond
	for try := 1; ; try++ {
		var unreached []wire.ProcessorID
		if err := w.turn.call(ctx, func(l *loop) { unreached = l.unreached(kept) }); err != nil || unreached == nil {
			return err
		}
		if try == tries || len(kept) == 0 {
			return fmt.Errorf("evs: cannot remove the links %v, because no other link works with the processors %v: "+
				"first add a link at all hosts, and wait until stampede links shows it both ways; or restart this processor", removed, unreached)
		}
		time.Sleep(pause)
	}
}
