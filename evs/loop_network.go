package evs

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"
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

// updateSoleOnHost sets soleOnHost for the addresses of a new configuration's other members. It asks the
// kernel only if the answer can have changed, so that a failover does not wait for that.
func (l *loop) updateSoleOnHost(members []netip.AddrPort) {
	isNew := func(a netip.AddrPort) bool { return !slices.Contains(l.lastMembers, a) }
	if !l.soleOnHost || slices.ContainsFunc(members, isNew) {
		l.soleOnHost = !l.net.facts.Loopback && !anyOnThisHost(members, l.net.facts.Local.Addr())
	}
	l.lastMembers = members
}

// linkTo is LinkedNetwork.LinkTo for the protocol, which must not ask the kernel for each datagram.
func (l *loop) linkTo(to netip.Addr) (int, bool) {
	if link, ok := l.links.config.Load().PeerLinks[to]; ok {
		return cmp.Or(link, MaxLinks+1) - 1, true
	}
	if l.began >= l.routesExpire || len(l.routes) >= 4*maxSeeds { // routes change, and addresses may come from the network
		l.routes, l.routesExpire = map[netip.Addr]int{}, l.began+int64(time.Second)
	}
	link, known := l.routes[to]
	if !known {
		if link, known = l.net.linked.LinkTo(to); !known {
			link = -1
		}
		l.routes[to] = link
	}
	return max(link, 0), link >= 0
}
