package member

import (
	"net/netip"
	"slices"
)

// There may be no multicast, or it may fail. Then two processors that have lost each other meet
// again only if one of them still sends to the other's address. The seeds may have left for good.
// So a processor keeps the addresses of the peers that it forgets, and sends its Beacons to them,
// too: ever more rarely, and for a day.
//
// For example, 2 and 3 have found each other through the seed 1, which has left. Then
// the network between them fails for an hour. They meet at most half a minute after its end.
//
// Invariant: each of these addresses has answered a Challenge. So a forged datagram
// cannot make this processor send to an address of somebody else.

// former is a peer that was forgotten.
type former struct {
	address   netip.AddrPort
	forgotten int64 // time (ns) at which the long-silent peer was removed from the table of peers
	next      int64 // earliest time (ns) at which the forgotten peer's address is sent another Beacon
}

const (
	maxFormers     = maxPeers
	formerTime     = 24 * 3600 * 1_000_000_000 // ns for which the address of a forgotten peer still gets Beacons
	formerInterval = 30 * 1_000_000_000        // longest interval between two Beacons to a forgotten peer, in ns
)

// formers are the peers that were forgotten, the oldest first.
type formers []former

// keep notes the address of a confirmed peer that is about to be forgotten. If there is no
// room, the oldest address is dropped.
func (f *formers) keep(now int64, a netip.AddrPort) {
	f.drop(a)
	if len(*f) == maxFormers {
		*f = slices.Delete(*f, 0, 1)
	}
	*f = append(*f, former{address: a, forgotten: now})
}

// drop removes an address.
func (f *formers) drop(a netip.AddrPort) {
	*f = slices.DeleteFunc(*f, func(o former) bool { return o.address == a })
}

// due returns the addresses to which the present Beacon is sent, too. The interval
// grows with the time since the peer was forgotten.
func (f *formers) due(now int64) (due []netip.AddrPort) {
	*f = slices.DeleteFunc(*f, func(o former) bool { return now-o.forgotten > formerTime })
	for i := range *f {
		if o := &(*f)[i]; now >= o.next {
			due = append(due, o.address)
			o.next = now + min((now-o.forgotten)/16, formerInterval)
		}
	}
	return due
}
