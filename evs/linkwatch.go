package evs

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"stampede/internal/protocol/links"
	"stampede/sock"
)

// The network opens and closes links, and the protocol judges them. This file tells the protocol
// which links are open, and tells the operator which have failed.

// severalLinks returns n if it has more than one link, and otherwise nil.
func severalLinks(n Network) LinkedNetwork {
	if l, ok := n.(LinkedNetwork); ok && len(l.Links()) > 1 {
		return l
	}
	return nil
}

// linkInfos returns what the network says of each link.
func (p *Processor) linkInfos() []sock.LinkInfo {
	if p.linked == nil {
		return []sock.LinkInfo{{Info: p.net.Info()}}
	}
	return p.linked.Links()
}

// linkAddresses returns this processor's address on each link. That of a closed link is not valid.
func (p *Processor) linkAddresses() (all []netip.AddrPort) {
	for _, k := range p.linkInfos() {
		all = append(all, k.Local)
	}
	return all
}

// linkTo is LinkedNetwork.LinkTo for the loop, which must not ask the kernel for each datagram. An address without
// a route belongs to a closed link if there is one: Linux would answer ARP for it on the wrong link.
func (p *Processor) linkTo(to netip.Addr) (int, bool) {
	l := &p.loop
	if l.began >= l.routesExpire || len(l.routes) >= 4*maxSeeds { // routes change, and addresses may come from the network
		l.routes, l.routesExpire = map[netip.Addr]int{}, l.began+int64(time.Second)
	}
	link, known := l.routes[to]
	if !known {
		if link, known = p.linked.LinkTo(to); !known {
			link = slices.IndexFunc(p.linkAddresses(), func(a netip.AddrPort) bool { return !a.IsValid() })
		}
		l.routes[to] = link
	}
	return max(link, 0), link >= 0
}

// watchLinks lets the network follow changes of the host, and logs failures of links, until the processor ends.
func (p *Processor) watchLinks(addresses []netip.AddrPort) {
	ticker := time.NewTicker(hostInterval)
	defer ticker.Stop()
	failures := slices.Repeat([]absence{{beacon: p.cfg.Protocol.BeaconInterval, join: p.cfg.Protocol.JoinInterval}}, len(addresses))
	for {
		select {
		case <-p.done:
			return
		case <-ticker.C:
		}
		p.linked.CheckLinks()
		if now := p.linkAddresses(); !slices.Equal(now, addresses) {
			addresses = now
			p.log("links were opened or closed", "addresses", fmt.Sprint(now))
			p.callInLoop(context.Background(), func() { p.loop.core.SetAddresses(p.now(), now) })
		}
		for i, k := range p.Stats().Links {
			// While the same members are affected, it is the same failure, also if its symptom changes.
			switch warn, over := failures[i].look(time.Now(), cmp.Or(k.affected, k.Trouble)); {
			case warn:
				p.warn("a link has failed", "link", k.Link, "interface", k.Interface, "advice", k.advice)
			case over:
				p.log("a link works again", "link", k.Link, "interface", k.Interface)
			}
		}
	}
}

// linkFaults has the words for what a link does to members, and the cure, most serious first.
var linkFaults = []struct {
	fault         links.Fault
	trouble, cure string
}{
	{links.Silent, "does not reach %s", "look at the cables and the ports of the switch, here and there"},
	{links.Short, "loses long datagrams of %s", "give all hosts, switches and tunnels of this link the same MTU, or lower mtu"},
	{links.Lossy, "loses datagrams of %s", "look for a damaged cable, or for other traffic that fills this link"},
	{links.Recovering, "works again for %s, and is not used yet", "wait until it has been stable for a while"},
}

// linkState returns the state of link i. p.stats.mu is held.
func (p *Processor) linkState(i int, info *sock.LinkInfo) LinkState {
	k := LinkState{Link: i + 1, Interface: info.Interface, Address: info.Local, Data: p.linked == nil}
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
			k.affected += fmt.Sprint(o.ID, " ")
		}
	}
	switch {
	case p.linked == nil:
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
		return k
	}
	for _, f := range linkFaults {
		if ids := affected[f.fault]; ids != nil {
			k.Trouble = fmt.Sprintf(f.trouble, strings.Join(ids, ", "))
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
