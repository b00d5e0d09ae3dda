package links

import (
	"net/netip"
	"slices"
)

// Without multicast, a link is a local address, and the kernel routes. So each link may reach each address of
// a peer, but two links that talk to the same address fail together. Therefore each address of a peer is paired
// with a link of its own:
//
//  1. with the link to which the settings, its network or its route assign it;
//  2. or else with the link that has the same number at this processor, or with any that is left.
//
// A path between another link and that address is crossed. It is used like any other, because the peer may have
// paired the links differently, or its paired path may not work. But once both sides use the paired path, the
// crossed ones that share its link or its address end.

// PairAgain pairs the addresses of a peer with links, after the routes have changed.
func (t *Table) PairAgain(p *Peer) { t.pair(p) }

// pair pairs the addresses of a peer with links, after its paths or any addresses have changed.
func (t *Table) pair(p *Peer) {
	p.pairs = make([]set, len(p.addresses))
	guesses, free := make([]set, len(p.addresses)), t.all()
	for i, a := range p.addresses {
		guesses[i] = t.guess(a.Addr())
	}
	for _, choose := range []func(guess, same set) set{ // in each round, an address takes one of these links if it is free
		func(guess, same set) set { return guess.only() & same }, // assigned, and has the same number
		func(guess, _ set) set { return guess.only() },           // assigned
		func(_, same set) set { return same },                    // has the same number
		func(guess, _ set) set { return guess },                  // may lead to the address
		func(_, _ set) set { return free },
	} {
		for i, guess := range guesses {
			if links := choose(guess, 1<<i) & free; p.pairs[i] == 0 && guess != 0 {
				p.pairs[i] = links & -links // the first
				free &^= p.pairs[i]
			}
		}
	}
	for _, x := range p.paths {
		x.paired = t.isPaired(p, x.Place)
		x.agreed = x.agreed && x.paired
	}
	slices.SortStableFunc(p.paths, func(a, b *path) int { return int(a.Link) - int(b.Link) })
	t.stale, t.last = true, source{}
}

// isPaired reports whether a place is not crossed. With multicast or with one link, none is.
func (t *Table) isPaired(p *Peer, at Place) bool {
	for i, a := range p.addresses {
		if a == WithoutZone(at.Address) && p.pairs[i].has(at.Link) {
			return true
		}
	}
	return !t.unicast || len(t.own) <= 1
}

// overlaps reports whether two places have the same link or the same address.
func (at Place) overlaps(other Place) bool {
	return at.Link == other.Link || at.Address == other.Address
}

// agree notes that the peer uses the paired path x, too.
func (t *Table) agree(p *Peer, x *path) {
	x.agreed = true
	t.dropPaths(p, func(y *path) bool { return !y.paired && y.overlaps(x.Place) })
}

// Wants reports whether a path to a peer at a place would be kept.
func (t *Table) Wants(p *Peer, at Place) bool {
	return t.isPaired(p, at) || !slices.ContainsFunc(p.paths, func(x *path) bool { return x.agreed && x.overlaps(at) })
}

// isSpare reports whether x is a crossed path that adds no redundancy, because a better one overlaps it.
func (p *Peer) isSpare(x *path) bool {
	return !x.paired && slices.ContainsFunc(p.paths, func(y *path) bool {
		return y.overlaps(x.Place) && (y.paired || y.Link < x.Link)
	})
}

// Unconfirmed returns the places at which to challenge a peer: its addresses on the paired links that have no
// path to them. An address without any path is also tried on other links that may lead to it and have no path.
func (t *Table) Unconfirmed(p *Peer) (places []Place) {
	if len(p.addresses) <= 1 || len(t.own) <= 1 {
		return nil
	}
	for i, a := range p.addresses {
		at := func(k uint8) Place {
			return Place{k, netip.AddrPortFrom(a.Addr().WithZone(t.own[k].Addr().Zone()), a.Port())}
		}
		if a == closedLink {
			continue
		}
		links := p.pairs[i]
		if !p.Has(a) {
			links |= t.guess(a.Addr()) &^ p.links()
		}
		for k := range (links & t.open).all() {
			if !p.IsAt(at(k)) && t.Wants(p, at(k)) {
				places = append(places, at(k))
			}
		}
	}
	return places
}

// all returns the links of this processor, the closed ones included.
func (t *Table) all() set { return set(1<<max(len(t.own), 1) - 1) }

// guess returns the links to which an address may belong. Without a function for routes, they are the open ones
// whose own addresses share the longest prefix with it.
func (t *Table) guess(a netip.Addr) (links set) {
	if len(t.own) <= 1 || a.IsUnspecified() || a.Is6() && a.IsLinkLocalUnicast() && a.Zone() == "" {
		return t.all()
	}
	if t.route != nil {
		if link, ok := t.route(a); ok {
			return 1 << link & t.all()
		}
		return t.all()
	}
	for length := a.Unmap().BitLen(); length >= 0 && links == 0; length-- {
		network, _ := a.Unmap().Prefix(length) // the length is valid
		for k := range t.open.all() {
			if own := t.own[k].Addr(); network.Contains(own.WithZone("").Unmap()) && (a.Zone() == "" || a.Zone() == own.Zone()) {
				links |= 1 << k
			}
		}
	}
	return links
}
