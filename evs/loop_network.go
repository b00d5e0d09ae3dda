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

// updateSoleOnHost sets soleOnHost for the addresses of a new configuration's other members. If the answer can
// have changed, a goroutine asks the kernel, and datagrams loop back meanwhile.
func (l *loop) updateSoleOnHost(members []netip.AddrPort) {
	isNew := func(a netip.AddrPort) bool { return !slices.Contains(l.lastMembers, a) }
	l.soleOnHost = l.soleOnHost && !slices.ContainsFunc(members, isNew)
	l.lastMembers = members
	if f, mailbox := &l.net.facts, l.mailbox; !l.soleOnHost && !f.Loopback {
		go func() {
			if !anyOnThisHost(members, f.Local.Addr()) {
				mailbox.post(func(l *loop) { l.soleOnHost = l.soleOnHost || slices.Equal(members, l.lastMembers) })
			}
		}()
	}
}

// route is the last result of network.linkTo for an address.
type route struct {
	link    int
	expires int64 // time (ns) from which a use of the route makes the watcher look it up again
}

const (
	anyLink = -1       // the host's addresses and routes do not tell the link
	noLink  = MaxLinks // nothing is sent to the address

	// Addresses may come from the network. A full table of routes is emptied at most once a minute. Until then,
	// new addresses get anyLink, so that a flood of them cannot keep a processor out.
	maxRoutes = 4 * maxSeeds
)

// linkTo is LinkedNetwork.LinkTo for the protocol. The kernel can take long to answer, so it asks the watcher, and
// returns the last answer. Before the first one it returns noLink, because a guess could open a path on a wrong link.
func (l *loop) linkTo(to netip.Addr) (int, bool) {
	if link, ok := l.links.config.Load().PeerLinks[to]; ok {
		return cmp.Or(link, noLink+1) - 1, true
	}
	r, known := l.routes[to]
	if !known {
		if r.link = noLink; len(l.routes) >= maxRoutes {
			if l.began < l.routesKept {
				return 0, false
			}
			l.routes, l.routesKept = map[netip.Addr]route{}, l.began+int64(time.Minute)
		}
	}
	if l.began >= r.expires {
		select {
		case l.links.questions <- to:
			l.routes[to] = route{r.link, l.began + int64(time.Second)}
		default:
		}
	}
	return max(r.link, 0), r.link != anyLink
}
