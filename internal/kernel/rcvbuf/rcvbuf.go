// Package rcvbuf calculates how many datagrams a socket's receive buffer holds, and how to make it hold a window.
package rcvbuf

import (
	"fmt"
	"math/bits"
)

// DefaultRequest is the size in bytes that a socket requests by default. It holds what arrives in 8 ms at 1 GB/s.
const DefaultRequest = 8 << 20

// Charge estimates how many bytes of the buffer a datagram occupies, like the kernel's macro SKB_TRUESIZE: struct sk_buff,
// and a power of two that holds the headers, the payload and struct skb_shared_info. For 1400 bytes it is 2304.
func Charge(datagramBytes int) int {
	const skb, headroom, sharedInfo = 256, 96, 320
	return skb + 1<<bits.Len(uint(datagramBytes+headroom+sharedInfo-1))
}

// Buffer is a receive buffer that is filled with datagrams of one size.
type Buffer struct {
	Bytes         int // size of the buffer as the kernel counts it, which is twice the request
	DatagramBytes int
	Charge        int // bytes of the buffer that a datagram occupies; a value below DatagramBytes counts as DatagramBytes
}

func (b Buffer) charge() int { return max(b.Charge, b.DatagramBytes, 1) }

// Datagrams returns the number of datagrams that the buffer holds.
func (b Buffer) Datagrams() int { return b.Bytes / b.charge() }

// Needed returns the number of datagrams in a window.
func (b Buffer) Needed(windowBytes int) int { return max(windowBytes/max(b.DatagramBytes, 1), 1) }

// Holds reports whether the buffer is large enough for a window.
func (b Buffer) Holds(windowBytes int) bool { return b.Datagrams() >= b.Needed(windowBytes) }

// Request returns the size in bytes that a socket should request for a window. It is at least DefaultRequest.
func (b Buffer) Request(windowBytes int) int {
	return max(b.Needed(windowBytes)*((b.charge()+1)/2), DefaultRequest)
}

// Sysctl returns the command that lets a process without CAP_NET_ADMIN request so many bytes.
func Sysctl(request int) string { return fmt.Sprintf("sysctl -w net.core.rmem_max=%d", request) }
