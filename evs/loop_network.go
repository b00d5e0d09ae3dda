package evs

import (
	"net"
	"net/netip"
	"slices"
)

// The kernel copies each multicast datagram for the sender's own host, which costs nearly as much as
// sending it. Only members on that host need the copy of the datagrams of a configuration. Joins, Beacons
// and the other membership datagrams are always copied, so that two processors of one host find each other.

// anyOnThisHost reports whether one of the addresses belongs to the host that has the address own. In
// doubt it reports true.
func anyOnThisHost(addresses []netip.AddrPort, own netip.Addr) bool {
	isMember := func(a netip.Addr) bool {
		return slices.ContainsFunc(addresses, func(m netip.AddrPort) bool { return m.Addr().WithZone("") == a.WithZone("") })
	}
	if isMember(own) {
		return true
	}
	local, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(local, func(a net.Addr) bool {
		prefix, err := netip.ParsePrefix(a.String())
		return err == nil && isMember(prefix.Addr())
	})
}
