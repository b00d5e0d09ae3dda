package evs

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"stampede/internal/kernel/netif"
	"stampede/internal/protocol/links"
	"stampede/sock"
)

// The network opens and closes links, and the protocol judges them. This file tells the protocol
// which links are open, and tells the operator which have failed, or would fail together.

// linkTo is LinkedNetwork.LinkTo for the loop, which must not ask the kernel for each datagram.
func (p *Processor) linkTo(to netip.Addr) (int, bool) {
	if link, ok := p.links.config.Load().PeerLinks[to]; ok {
		return cmp.Or(link, MaxLinks+1) - 1, true
	}
	l := &p.loop
	if l.began >= l.routesExpire || len(l.routes) >= 4*maxSeeds { // routes change, and addresses may come from the network
		l.routes, l.routesExpire = map[netip.Addr]int{}, l.began+int64(time.Second)
	}
	link, known := l.routes[to]
	if !known {
		if link, known = p.links.linked.LinkTo(to); !known {
			link = -1
		}
		l.routes[to] = link
	}
	return max(link, 0), link >= 0
}

// tellAddresses tells the protocol the present addresses of the links. Only the loop calls it.
func (p *Processor) tellAddresses(addresses []netip.AddrPort) {
	p.loop.routesExpire = 0
	p.loop.core.SetAddresses(p.now(), addresses)
	p.publishOthers(p.now())
}

// checkLinks lets the network follow changes of the host, and logs what has changed. p.links.mu is held.
func (p *Processor) checkLinks() {
	s := &p.links
	s.linked.CheckLinks()
	if now := s.presentAddresses(); !slices.Equal(now, s.addresses) {
		s.addresses = now
		p.log("links were opened or closed", "addresses", fmt.Sprint(now))
		p.callInLoop(context.Background(), func() { p.tellAddresses(now) })
	}
	states := p.Stats().Links
	for i := range states {
		p.logFailure(&s.failures[i], &states[i])
	}
	p.checkLayout(&s.layout, states)
}

// linkFailure is what the log has said of a link.
type linkFailure struct {
	absence
	affected []ProcessorID // processors that the last warning was about
}

// logFailure logs that a link has failed, or works again.
func (p *Processor) logFailure(f *linkFailure, k *LinkState) {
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
	f.beacon, f.join = p.cfg.Protocol.BeaconInterval, p.cfg.Protocol.JoinInterval
	switch warn, over := f.look(time.Now(), cause); {
	case warn:
		f.affected = k.affected
		p.warn("a link has failed", "link", k.Link, "interface", k.Interface, "advice", k.advice)
	case over && slices.ContainsFunc(f.affected, isGone):
		p.log("a link no longer leads to the processors with which it has failed", "link", k.Link, "processors", f.affected)
	case over:
		p.log("a link works again", "link", k.Link, "interface", k.Interface)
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
func (p *Processor) checkLayout(l *linkLayout, states []LinkState) {
	if len(states) == 1 && l.links == nil {
		return
	}
	now := make([]netif.Link, len(states))
	for i, k := range states {
		now[i] = netif.Link{Local: k.Address.Addr(), Device: k.Interface}
		for _, m := range k.Members {
			if m.Address.IsValid() && !p.cfg.Multicast.IsValid() {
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
		p.warn("if two links are in one switch, one pulled cable can end both", "cause", problem, "advice", netif.SeparateARP)
	}
	if reflect.DeepEqual(now, l.links) && time.Since(l.looked) < layoutInterval {
		return
	}
	before := l.warnings
	l.links, l.looked, l.warnings = now, time.Now(), netif.FailTogether(now)
	for i, text := range l.warnings {
		if text != "" && !slices.Contains(before, text) && slices.Index(l.warnings, text) == i {
			p.warn(text, "advice", netif.SeparateLinks)
		}
	}
	p.stats.mu.Lock()
	p.stats.together = l.warnings
	p.stats.mu.Unlock()
}

// linkFaults has the words for what a link does to members, and the cure, most serious first.
var linkFaults = []struct {
	fault         links.Fault
	trouble, cure string
}{
	{links.Silent, "does not reach %s", "look at the cables and the ports of the switch, here and there"},
	{links.NoUnicast, "loses unicast of %s", "look for a firewall, or for a switch that isolates its ports"},
	{links.Short, "loses long datagrams of %s", "give all hosts, switches and tunnels of this link the same MTU, or lower mtu"},
	{links.NoTrains, "loses trains of %s", "turn off the segmentation offload of the cards, bridges and tunnels of this link, or set gso to off"},
	{links.Lossy, "loses datagrams of %s", "look for a damaged cable, or for other traffic that fills this link"},
	{links.Recovering, "works again for %s, and is not used yet", "wait until it has been stable for a while"},
}

// linkState returns the state of link i. p.stats.mu is held.
func (p *Processor) linkState(i int, infos []sock.LinkInfo) LinkState {
	info := &infos[i]
	k := LinkState{Link: i + 1, Interface: info.Interface, Address: info.Local, Data: len(infos) == 1 && info.Err == nil}
	if len(p.stats.together) == len(infos) {
		k.Warning = p.stats.together[i]
	}
	affected, now := map[links.Fault][]string{}, time.Now()
	for _, o := range p.stats.others {
		// A processor that only another link brings may be missing because of this one.
		if i >= len(o.Links) || o.Links[i].Absent || !o.Present && !slices.ContainsFunc(o.Links, func(s links.Status) bool { return s.Arrives }) {
			continue
		}
		s := &o.Links[i]
		m := LinkMember{ID: ProcessorID(o.ID), Address: s.Address, Arrives: s.Arrives, Reaches: s.Reaches, Lost: s.Lost, Later: time.Duration(s.Later), Data: s.Data}
		if s.Heard != 0 {
			m.LastHeard = p.wallTime(now, s.Heard)
		}
		if o.Present {
			k.Members, k.Data = append(k.Members, m), k.Data || s.Data
		}
		if fault := cmp.Or(s.Fault, links.Silent); !s.Arrives || !s.Reaches {
			affected[fault] = append(affected[fault], fmt.Sprint(o.ID))
			k.affected = append(k.affected, m.ID)
		}
	}
	switch {
	case !p.links.isWatched():
		k.Trouble = p.stats.host
		return k
	case info.Err != nil:
		k.Trouble = info.Err.Error()
	case info.DatagramBytes < p.facts.DatagramBytes:
		k.Trouble = fmt.Sprintf("%s carries datagrams of %d bytes, and the other links have begun with %d: give all links the same MTU, or set mtu",
			info.Interface, info.DatagramBytes, p.facts.DatagramBytes)
	}
	if k.Trouble != "" {
		k.advice = fmt.Sprintf("link %d: %s", k.Link, k.Trouble)
		if info.Err != nil && p.cfg.AwaitAddress {
			k.advice += "; waiting for this link"
		}
		return k
	}
	for _, f := range linkFaults {
		if ids := affected[f.fault]; ids != nil {
			k.Trouble, k.recovering = fmt.Sprintf(f.trouble, strings.Join(ids, ", ")), f.fault == links.Recovering
			k.advice = fmt.Sprintf("link %d %s: %s", k.Link, k.Trouble, f.cure)
			break
		}
	}
	return k
}

// withLinkAdvice puts what to do about failed links before other advice.
func (s *Stats) withLinkAdvice(other string) string {
	var all, working, missing []string
	for _, k := range s.Links {
		if all = append(all, k.advice); k.advice == "" {
			working = append(working, fmt.Sprint(k.Link))
		}
	}
	for _, o := range s.Missing() {
		missing = append(missing, fmt.Sprint(o.ID))
	}
	if len(missing) > 0 && len(working) > 0 && len(working) < len(s.Links) {
		all = append(all, fmt.Sprintf("if processor %s runs, its link %s may have failed, too, so that two hosts have no link in common: look at that cable",
			strings.Join(missing, " or "), strings.Join(working, " and ")))
	}
	return strings.Join(slices.DeleteFunc(append(all, other), func(a string) bool { return a == "" }), "; ")
}
