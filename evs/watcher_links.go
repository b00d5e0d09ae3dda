package evs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"stampede/internal/kernel/netif"
	"stampede/wire"
)

// The network opens and closes links, and the protocol judges them. This file tells the protocol
// which links are open, and tells the operator which have failed, or would fail together.

// checkLinks lets the network follow changes of the host, and logs what has changed. w.mu is held.
func (w *watcher) checkLinks() {
	w.net.linked.CheckLinks()
	if now := w.links.presentAddresses(); !slices.Equal(now, w.addresses) {
		w.addresses = now
		w.log.info("links were opened or closed", "addresses", fmt.Sprint(now))
		w.turn.call(context.Background(), func(l *loop) { l.setAddresses(now) })
	}
	states := w.stats.stats().Links
	for i := range states {
		w.logFailure(&w.failures[i], &states[i])
	}
	w.checkLayout(states)
}

// linkFailure is what the log has said of a link.
type linkFailure struct {
	absence
	affected []ProcessorID // processors that the last warning was about
}

// logFailure logs that a link has failed, or works again.
func (w *watcher) logFailure(f *linkFailure, k *LinkState) {
	const recovering = "recovering"
	cause := k.Trouble
	switch {
	case k.recovering: // it may fail again before it is used, so the last warning stands
		cause = cmp.Or(f.warned, recovering)
	case k.affected != nil: // while the same members are affected, it is the same failure, also if its symptom changes
		cause = fmt.Sprint(k.affected)
	}
	if f.warned == "" || f.warned == recovering {
		f.at = time.Time{} // a warning must not wait while the log says that the link works
	}
	isGone := func(id ProcessorID) bool {
		return !slices.ContainsFunc(k.Members, func(m LinkMember) bool { return m.ID == id })
	}
	f.beacon, f.join = w.links.opened.Protocol.BeaconInterval, w.links.opened.Protocol.JoinInterval
	switch warn, over := f.look(time.Now(), cause); {
	case warn:
		f.affected = k.affected
		w.log.warn("a link has failed", "link", k.Link, "interface", k.Interface, "advice", k.advice)
	case over && slices.ContainsFunc(f.affected, isGone):
		w.log.resolved("a link no longer leads to the processors with which it has failed", "link", k.Link, "processors", f.affected)
	case over:
		w.log.resolved("a link works again", "link", k.Link, "interface", k.Interface)
	}
}

// layoutInterval is the time between two looks at the routes of links whose addresses have not changed.
const layoutInterval = 10 * time.Second

// linkLayout is what is known of the cards and gateways by which the links leave the host.
type linkLayout struct {
	links    []netif.Link
	looked   time.Time
	warnings []string // LinkState.Warning of each link
	arp      *netif.ARPGuard
	arpNamed bool // whether the log has named the setting for ARP
}

// checkLayout warns of links that fail together, and keeps their cards from answering ARP for each other.
func (w *watcher) checkLayout(states []LinkState) {
	l := &w.layout
	if len(states) == 1 && l.links == nil {
		return
	}
	now := make([]netif.Link, len(states))
	for i, k := range states {
		now[i] = netif.Link{Local: k.Address.Addr(), Device: k.Interface}
		for _, m := range k.Members {
			if m.Address.IsValid() && !w.links.opened.Multicast.IsValid() {
				now[i].Peers = append(now[i].Peers, m.Address.Addr())
			}
		}
	}
	problem := l.arp.Seen()
	same := slices.EqualFunc(now, l.links, func(a, b netif.Link) bool { return a.Local == b.Local && a.Device == b.Device })
	due := time.Since(l.looked) >= layoutInterval
	if !same || due && l.arp == nil { // the last attempt may have failed only for a moment
		l.arp.Close()
		if l.arp = nil; netif.SharesARP(now) {
			var err error
			if l.arp, err = netif.GuardARP(now); err != nil {
				problem = "each card answers ARP for the addresses of all links"
			}
		}
	}
	if problem != "" && !l.arpNamed {
		l.arpNamed = true
		w.log.warn("if two links are in one switch, one pulled cable can end both", "cause", problem, "advice", netif.SeparateARP)
	}
	if reflect.DeepEqual(now, l.links) && !due {
		return
	}
	before := l.warnings
	l.links, l.looked, l.warnings = now, time.Now(), netif.FailTogether(now)
	for i, text := range l.warnings {
		if text != "" && !slices.Contains(before, text) && slices.Index(l.warnings, text) == i {
			w.log.warn(text, "advice", netif.SeparateLinks)
		}
	}
	w.stats.setLinkWarnings(l.warnings)
}

// setLinks is Processor.SetLinks.
func (w *watcher) setLinks(ctx context.Context, c Config) error {
	s := w.links
	next := *s.opened
	next.Bind, next.BindName, next.Interface, next.Multicast, next.Links = c.Bind, c.BindName, c.Interface, c.Multicast, c.Links
	next.Peers, next.PeerNames, next.PeerLinks = c.Peers, slices.Clone(c.PeerNames), c.PeerLinks
	next, err := next.Resolve() // copies the addresses
	if err != nil {
		return err
	}
	samePeers := func(c *Config) bool {
		return slices.Equal(c.Peers, next.Peers) && slices.Equal(c.PeerNames, next.PeerNames)
	}
	if c := s.config.Load(); slices.Equal(c.allLinks(), next.allLinks()) && samePeers(c) && maps.Equal(c.PeerLinks, next.PeerLinks) {
		return nil
	}
	if err := w.turn.call(ctx, func(*loop) {}); err != nil {
		return fmt.Errorf("evs: links and peers can change only while the processor runs: %w", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	before := s.config.Load()
	changes := !slices.Equal(before.allLinks(), next.allLinks())
	if changes {
		wasOpen := slices.ContainsFunc(w.addresses, netip.AddrPort.IsValid)
		if err = w.changeLinks(ctx, &next); err == nil && wasOpen && !slices.ContainsFunc(w.addresses, netip.AddrPort.IsValid) {
			err = errors.Join(fmt.Errorf("evs: none of the new links can be opened: %w", s.infos()[0].Err), w.changeLinks(ctx, before))
		}
	} else {
		s.config.Store(&next)
		w.mailbox.post((*loop).followRoutes) // PeerLinks may have changed
	}
	if err != nil || next.Multicast.IsValid() || !changes && samePeers(before) {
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
	lookup, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.running, cancel)() // Close does not wait for a name server
	sc, err := c.socketLinks(lookup)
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
			l.renumberRoutes(change.From)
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
				"first add a link at all hosts, and wait until stampede links shows it both ways; or restart this processor if only its own address changes. "+
				"For another port, network or multicast address, stop all hosts before you start any, unless the others already use it", removed, unreached)
		}
		time.Sleep(pause)
	}
}
