// Package netif reads what the kernel tells about network interfaces.
package netif

// Queue has the counters of the queues in which packets wait for a network card (tc(8)), since
// they were set up. They include the packets of all programs.
type Queue struct {
	// The kernel counts each datagram of a train that it sends, but a train that it drops only once.
	// So no share of lost datagrams follows from the two.
	Sent, Dropped uint64
	Fullest       string // the interface whose queue has dropped the most; "" = none has dropped any
}
