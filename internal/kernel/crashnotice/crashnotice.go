// Package crashnotice sends a prepared datagram when this process dies.
//
// The sender is a child process: this program, started again. The two share a page of memory and a pair of unix sockets.
//
//   - The page has a robust futex (set_robust_list(2)), which a thread of the parent holds and the child waits for.
//     Linux releases it before it frees the parent's memory. Pipes and sockets close only afterwards, which takes
//     100 ms or more for each GB.
//   - The queue of the socket pair has the latest Notice, with copies of the UDP sockets. The parent replaces that
//     message itself, and the child reads it only after the parent's death. So the parent never waits for the child,
//     and the child does not run until it is needed.
//
// The child thus learns of the crash sooner than ICMP or the end of a TCP connection could tell it.
package crashnotice

import (
	"net/netip"
	"time"
)

// Notice is a datagram and its destinations.
type Notice struct {
	Datagram []byte
	Links    []Link
}

// Link is a UDP socket, and the destinations that it sends to.
type Link struct {
	Socket    int // descriptor, which must stay open during Child.Update
	Interface int // index of the interface, for link-local destinations
	TTL       int // for a multicast destination
	To        []netip.AddrPort
}

// A notice is not acknowledged, so it is sent several times. The port stays in use until the last one.
const (
	repeats        = 2
	repeatInterval = time.Millisecond
)

// Repeat calls send at the times at which a notice is sent.
func Repeat(send func()) {
	send()
	for range repeats {
		time.Sleep(repeatInterval)
		send()
	}
}
