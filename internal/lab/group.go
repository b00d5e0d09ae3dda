package lab

import (
	"math/rand/v2"
	"net/netip"
)

// RandomGroup returns a multicast group for one test, in a version of IP. 239.255/16 is for use within a
// site (RFC 2365), and ff12:: are transient groups of the link (RFC 4291).
func RandomGroup(ip int) netip.Addr {
	n := rand.Uint32()
	if ip == 6 {
		return netip.AddrFrom16([16]byte{0: 0xff, 1: 0x12, 13: byte(n >> 16), 14: byte(n >> 8), 15: max(1, byte(n))})
	}
	return netip.AddrFrom4([4]byte{239, 255, byte(n >> 8), max(1, byte(n))})
}
