package netif

import (
	"fmt"
	"net/netip"
)

// NarrowPathError says that datagrams exceed the MTU that the kernel knows for the path to an address.
type NarrowPathError struct {
	To        netip.AddrPort
	MTU       int // size in bytes of the longest IP packet that the path carries
	SentBytes int // size of the longest datagram that was sent, without IP and UDP headers
	MaxBytes  int // size of the longest datagram that fits
}

func (e *NarrowPathError) Error() string {
	return fmt.Sprintf("datagrams of %d bytes do not fit the path to %v, whose MTU is %d: send at most %d bytes",
		e.SentBytes, e.To, e.MTU, e.MaxBytes)
}
