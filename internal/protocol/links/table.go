package links

import (
	"iter"
	"math/bits"
	"net/netip"
	"slices"

	"stampede/batch"
	"stampede/wire"
)

// Place is an address on a link of this processor.
type Place struct {
	Link    uint8 // index of one of this processor's network links, from 0
	Address netip.AddrPort
}

// set is a set of one processor's links, in which link i has bit i.
type set uint8

func (s set) has(link uint8) bool { return s>>link&1 != 0 }

// only returns s if it has one link, and otherwise the empty set.
func (s set) only() set {
	if s&(s-1) != 0 {
		return 0
	}
	return s
}

// all returns the links in ascending order.
func (s set) all() iter.Seq[uint8] {
	return func(yield func(uint8) bool) {
		for rest := s; rest != 0 && yield(uint8(bits.TrailingZeros8(uint8(rest)))); rest &= rest - 1 {
		}
	}
}

// Peer is one life of another processor. The zero value has no paths.
type Peer struct {
	paths       []*path          // pairs of local link and peer address at which the peer has answered a Challenge, ascending by link
	addresses   []netip.AddrPort // last known address of each of the peer's network links, indexed by the peer's link number
	pairs       []set            // the local link that is paired with each of addresses, or none; see pairing.go
	copiesUntil int64            // time (ns) until which the peer gets unicast copies of multicast datagrams
	isMember    bool
	index       int // index in Table.members, if the peer is a member

	hellos      history
	peerList    set  // bit set of the local links that the peer last reported as the best, ignoring empty reports; 0 = no report yet
	inDoubt     bool // whether the peer's last report named no working link, which means that it suspects a link failure
	ownList     set  // bit set of the peer's links that this processor reports as the best; 0 = this processor suspects a link failure
	directedDue int  // rounds of directed Hellos that the peer gets before others, because it was sent other unicast
	pending     bool // whether the peer is queued in Table.pending to have the health of its paths judged
}

// Address returns the address by which the protocol knows p. p must have a path.
func (p *Peer) Address() netip.AddrPort { return p.paths[0].Address }

// LiveAddress returns the address of a path on which p was heard at most timeout ns before its last
// datagram on any path. As turn grows, each such path is chosen. p must have a path.
func (p *Peer) LiveAddress(turn, timeout int64) netip.AddrPort {
	best := p.paths[turn%int64(len(p.paths))]
	for _, x := range p.paths {
		if x.heard > best.heard+timeout {
			best = x
		}
	}
	return best.Address
}

// LastHeard returns when the last datagram of p arrived on any path.
func (p *Peer) LastHeard() (at int64) {
	for _, x := range p.paths {
		at = max(at, x.heard)
	}
	return at
}

// Has reports whether p is confirmed at an address, on any link.
func (p *Peer) Has(a netip.AddrPort) bool {
	return slices.ContainsFunc(p.paths, func(x *path) bool { return x.leadsTo(a) })
}

// HasIP reports whether p is confirmed at an IP address, with any port.
func (p *Peer) HasIP(ip netip.Addr) bool {
	return slices.ContainsFunc(p.paths, func(x *path) bool { return x.Address.Addr() == ip })
}

// IsAt reports whether p is confirmed at a place.
func (p *Peer) IsAt(at Place) bool { return p.find(at) != nil }

// Claims reports whether p has named an address as one of its own.
func (p *Peer) Claims(a netip.AddrPort) bool { return slices.Contains(p.addresses, WithoutZone(a)) }

func (p *Peer) find(at Place) *path {
	if i := slices.IndexFunc(p.paths, func(x *path) bool { return x.Place == at }); i >= 0 {
		return p.paths[i]
	}
	return nil
}

// links returns the links of this processor on which p has a path.
func (p *Peer) links() (s set) {
	for _, x := range p.paths {
		s |= 1 << x.Link
	}
	return s
}

// leadsTo reports whether a path has an address. An address from a Join has no zone, and matches any.
func (x *path) leadsTo(a netip.AddrPort) bool { return x.Address == a || WithoutZone(x.Address) == a }

// WithoutZone returns an address as Joins carry it.
func WithoutZone(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().WithZone("").Unmap(), a.Port())
}

// Table knows the links of a processor, and its paths to the others. It is not safe for concurrent use.
type Table struct {
	own     []netip.AddrPort // this processor's address on each of its network links, as it advertises them; 0.0.0.0:0 = closed
	open    set
	unicast bool                         // whether multicast is unavailable on all links, so that each peer is sent its own copy
	route   func(netip.Addr) (int, bool) // looks up the link to which an address belongs; see New
	several bool                         // whether this processor, or any peer that it has met, has more than one network link
	peers   map[netip.AddrPort]*Peer     // peer that was last confirmed at each address
	copies  []*Peer                      // peers that get unicast copies of multicast datagrams

	// The current configuration:
	members   []*Peer                // members of the current configuration, ascending by id; the nil entry stands for this processor
	heartbeat int64                  // interval between the heartbeats of the current configuration, in ns
	self      int                    // index of this processor among the members of the current configuration
	names     []netip.AddrPort       // the one address that identifies each member to the protocol, whatever link it uses; by member index
	sources   map[netip.AddrPort]int // member index for each confirmed address of the other members
	last      source                 // cached lookup of the latest arrival's sender, because most arrivals come from the same link and address
	schedule
	choice

	pending      []*Peer                  // members whose Hellos have arrived, and whose paths still have to be judged for faults
	judgeAt      int64                    // time (ns) at which the paths that await judgement are checked for faults again, if nothing arrives before
	heard        [wire.MaxAddresses]int64 // time (ns) at which a datagram last arrived on each local link from a confirmed address, by link index
	excusedUntil int64                    // time (ns) until which losses are blamed on this host (overload or a pause), and not on a link

	// Scratch memory:
	trains []batch.Train
	header wire.Header
	nack   wire.Nack
}

// source is what is known of a place from which a member sends.
type source struct {
	Place
	name netip.AddrPort
	path *path // path on which the member's datagrams arrive; nil if the address is confirmed only on another link, or is this processor's
}

// New returns the table of a processor. own is as in SetOwn. route returns the link to which an address of
// another processor belongs, if only one comes into question; a number that no link has means none. It may be nil.
func New(own []netip.AddrPort, unicast bool, route func(netip.Addr) (int, bool)) *Table {
	t := &Table{unicast: unicast, route: route, peers: map[netip.AddrPort]*Peer{}}
	t.SetOwn(own)
	return t
}

// Own returns the addresses for the Joins of this processor. The caller must not change them.
func (t *Table) Own() []netip.AddrPort { return t.own }

// Several reports whether datagrams may take several paths, and so arrive more than once.
func (t *Table) Several() bool { return t.several }

// maxPaths bounds the paths to a peer. If links share a network, there is one for each pair of links.
const maxPaths = 16

// Confirm adds a path, because a peer has answered a Challenge at a place. Another peer that had
// the address loses it: its link is closed, and DHCP has given the address away.
func (t *Table) Confirm(now int64, p *Peer, at Place) {
	if p.IsAt(at) || len(p.paths) == maxPaths {
		return
	}
	if former := t.peers[at.Address]; former != p {
		t.drop(former, at.Address)
	}
	p.paths = append(p.paths, &path{Place: at, heard: now, peerLink: p.linkOf(at.Address)})
	t.peers[at.Address] = p
	t.pair(p)
	if p.isMember {
		t.sources[at.Address] = p.index
	}
}

// drop ends the paths to an address of a peer. p may be nil.
func (t *Table) drop(p *Peer, a netip.AddrPort) {
	if p != nil {
		t.dropPaths(p, func(x *path) bool { return x.leadsTo(a) })
	}
}

// dropPaths ends the paths of a peer for which ends returns true, unless none would be left.
func (t *Table) dropPaths(p *Peer, ends func(*path) bool) {
	before, rest := p.paths, slices.DeleteFunc(slices.Clone(p.paths), ends)
	if len(rest) == 0 {
		return
	}
	p.paths, t.stale, t.last = rest, true, source{}
	for _, x := range before {
		if !p.Has(x.Address) && t.release(p, x) {
			delete(t.sources, x.Address)
		}
	}
}

// Forget notes that a peer has restarted or is forgotten, and returns its addresses. The paths of a
// member stay in use until the configuration ends.
func (t *Table) Forget(p *Peer) (addresses []netip.AddrPort) {
	p.copiesUntil = 0
	for _, x := range p.paths {
		t.release(p, x)
		addresses = append(addresses, x.Address)
	}
	return addresses
}

// release removes the address of a path from t.peers. It returns false if the address is not p's any more.
func (t *Table) release(p *Peer, x *path) bool {
	if t.peers[x.Address] != p {
		return false
	}
	delete(t.peers, x.Address)
	return true
}

// Begin begins a configuration. members has nil in the place of this processor. names are the
// addresses that order.Config has for them. heartbeat is the interval of its heartbeats, in ns.
func (t *Table) Begin(now int64, members []*Peer, names []netip.AddrPort, heartbeat int64) {
	for p := range t.others() {
		p.isMember, p.pending = false, false
	}
	t.members, t.names, t.sources = members, names, make(map[netip.AddrPort]int, len(members))
	t.pending, t.stale, t.last, t.schedule, t.heartbeat = nil, true, source{}, schedule{}, heartbeat
	for i, p := range members {
		if p == nil {
			t.self = i
			continue
		}
		p.isMember, p.index = true, i
		t.startHellos(now, p)
		p.restartNumbers()
		p.ownList = p.bestLinks()
		for _, x := range p.paths {
			t.sources[x.Address] = i
		}
	}
}

// others returns the other members.
func (t *Table) others() iter.Seq[*Peer] {
	return func(yield func(*Peer) bool) {
		for _, p := range t.members {
			if p != nil && !yield(p) {
				return
			}
		}
	}
}

// Member notes an arrival, and returns the address by which the configuration knows the member
// that has sent it. That may be this processor: some networks return what it sends.
func (t *Table) Member(now int64, at Place, cast batch.Cast) (name netip.AddrPort, ok bool) {
	if at != t.last.Place {
		i, found := t.sources[at.Address]
		switch {
		case found:
			t.last = source{at, t.names[i], t.members[i].find(at)}
		case slices.Contains(t.own, at.Address):
			t.last = source{Place: at, name: at.Address}
		default:
			return at.Address, false
		}
	}
	if t.several {
		t.hear(now, t.last.path, cast)
	}
	return t.last.name, true
}

// IsMember reports whether another member is confirmed at an address.
func (t *Table) IsMember(a netip.AddrPort) bool {
	if t.last.path != nil && a == t.last.Address {
		return true
	}
	_, ok := t.sources[a]
	return ok
}

// HasCopies reports whether datagrams from an address may be copies of those on another path.
func (t *Table) HasCopies(a netip.AddrPort) bool {
	return t.several && (t.IsMember(a) || slices.ContainsFunc(t.members, func(p *Peer) bool { return p != nil && p.Claims(a) }))
}

// Hear notes a membership datagram of a peer, and reports whether it has come on a confirmed path.
func (t *Table) Hear(now int64, p *Peer, at Place, cast batch.Cast) bool {
	x := p.find(at)
	t.hear(now, x, cast)
	return x != nil
}

// hear notes an arrival on a path, which may be nil. Where Hellos are multicast, unicast does not make up for
// them: a switch may have forgotten the group.
func (t *Table) hear(now int64, x *path, cast batch.Cast) {
	if x == nil {
		return
	}
	x.heard, t.heard[x.Link] = now, now
	if x.missed < longAbsent && (t.unicast || cast != batch.Unicast) {
		x.overdue, x.doubted = 0, false
	}
}

// Name returns the address by which the protocol knows the peer at an address, or else that address.
func (t *Table) Name(a netip.AddrPort) netip.AddrPort {
	if p := t.peers[a]; p != nil {
		return p.Address()
	}
	return a
}
