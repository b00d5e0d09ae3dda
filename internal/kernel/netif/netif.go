// Package netif reads what the kernel tells about network interfaces and routes.
package netif

import "net/netip"

// Address is an address of an interface, with the length of its network's prefix.
type Address struct {
	netip.Prefix
	// Transient is set if the address may soon belong to another host, or to none: a floating one of
	// keepalived, a temporary one of IPv6, one that is being replaced. It is set only on Linux.
	Transient bool
	Interface int // index of the interface that has the address
}

// Hop is the neighbour to which a route leads: the destination itself, or a gateway.
// The zero Hop means that the route has no such neighbour.
type Hop struct {
	Interface int
	Addr      netip.Addr
}

// Queue has the counters of the queues in which packets wait for a network card (tc(8)), since
// they were set up. They include the packets of all programs.
type Queue struct {
	// Sent counts each datagram of a train, but Dropped counts a dropped train only once.
	// So the share of lost datagrams cannot be computed from the two.
	Sent, Dropped uint64
	Fullest       string // name of the interface whose transmit queue has dropped the most packets; "" = none has dropped any
}
