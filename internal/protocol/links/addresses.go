package links

import (
	"net/netip"
	"slices"
)

// A processor numbers its links by the list of addresses in its Joins. The list changes when a link closes, gets
// another address, or is added or removed. Paths follow the addresses, so a link that only gets another number
// keeps them. Until the Join with the new list has arrived, Hellos with the new numbers are ignored.

// closedLink stands for a closed link in a Join, which cannot carry an invalid address.
var closedLink = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// successor returns the new number of link i when a list of addresses changes, or -1 if the link was removed.
// A link is known by its address. If only its address has changed, or it is closed, it is known by its place.
func successor(before, after []netip.AddrPort, i int) int {
	isNew := func(a netip.AddrPort) bool { return a == closedLink || !slices.Contains(before, a) }
	moved := slices.Index(after, before[i])
	switch {
	case moved >= 0 && !isNew(before[i]):
		return moved
	case len(before) == len(after) && isNew(after[i]):
		return i
	}
	return -1
}

// SetOwn sets the address of this processor on each link. An invalid one means that the link is closed.
// peers must include all that have paths and are not members.
func (t *Table) SetOwn(own []netip.AddrPort, peers ...*Peer) {
	before := t.own
	t.own, t.open, t.stale, t.last = slices.Clone(own), 0, true, source{}
	t.several = t.several || len(own) > 1
	for i, a := range own {
		if a.IsValid() {
			t.open |= 1 << i
			t.drop(t.peers[a], a)
		} else {
			t.own[i] = closedLink
		}
	}
	if len(own) <= 1 {
		t.open = 1
	}
	for _, p := range peers {
		if !p.isMember {
			t.renumber(p, before)
		}
	}
	for p := range t.others() {
		t.renumber(p, before)
		t.startHellos(0, p)
	}
}

// renumber moves the paths of a peer from the links in the list before to the present ones.
func (t *Table) renumber(p *Peer, before []netip.AddrPort) {
	t.dropPaths(p, func(x *path) bool { return successor(before, t.own, int(x.Link)) < 0 })
	for _, x := range p.paths {
		if link := uint8(max(successor(before, t.own, int(x.Link)), 0)); link != x.Link {
			x.Link, p.peerList = link, 0 // the list has the old numbers
		}
	}
	t.pair(p)
}

// SetAddresses notes the addresses in a peer's Join. The paths to an address that is replaced or removed end.
// A closed link keeps its paths, and with them the record of its faults.
func (t *Table) SetAddresses(p *Peer, list []netip.AddrPort) {
	before := p.addresses
	if slices.EqualFunc(before, list, func(old, a netip.AddrPort) bool { return a == old || a == closedLink }) {
		return
	}
	t.several = t.several || len(list) > 1
	p.addresses = slices.Clone(list)
	for i, old := range before {
		if k := successor(before, list, i); k >= 0 && list[k] == closedLink {
			p.addresses[k] = old
		} else if !slices.Contains(list, old) {
			t.drop(p, old)
		}
	}
	for _, x := range p.paths {
		x.peerLink = p.linkOf(x.Address)
	}
	p.ownList = p.bestLinks()
	t.pair(p)
	t.startHellos(0, p)
}

// linkOf returns the number of the peer's link that has an address, or 0 if none has.
func (p *Peer) linkOf(a netip.AddrPort) uint8 {
	return uint8(max(slices.Index(p.addresses, WithoutZone(a)), 0))
}
