package evs

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"stampede/internal/kernel/netif"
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
		w.log.info("a link no longer leads to the processors with which it has failed", "link", k.Link, "processors", f.affected)
	case over:
		w.log.info("a link works again", "link", k.Link, "interface", k.Interface)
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
	if !slices.EqualFunc(now, l.links, func(a, b netif.Link) bool { return a.Local == b.Local && a.Device == b.Device }) {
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
	if reflect.DeepEqual(now, l.links) && time.Since(l.looked) < layoutInterval {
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
