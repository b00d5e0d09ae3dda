package netif

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// Link is a local address, and the addresses that it talks to.
type Link struct {
	Local  netip.Addr   // not valid while the link is closed
	Device string       // name of the interface that has the address
	Peers  []netip.Addr // nil if they are not known, or if the link sends through Device whatever the routes are
}

// exits returns the cards and gateways by which datagrams leave the host on a link.
func (k *Link) exits() (names []string) {
	add := func(ifi *net.Interface) { names = appendNew(names, append(System.Ports(ifi.Name), ifi.Name)) }
	for _, to := range k.Peers {
		hop := Route(k.Local, to)
		if ifi, err := ByIndex(hop.Interface); err == nil && to.Zone() == "" {
			if add(ifi); hop.Addr != to && !hop.Addr.IsLinkLocalUnicast() {
				names = appendNew(names, []string{"the gateway " + hop.Addr.String()})
			}
		}
	}
	if ifi, err := ByName(k.Device); names == nil && err == nil && k.hasNetwork(ifi) {
		add(ifi)
	}
	return names
}

// hasNetwork reports whether other hosts are in the network of the link's address. That of a dummy interface has none.
func (k *Link) hasNetwork(ifi *net.Interface) bool {
	all, _ := Addresses(ifi) // the callers ask again later
	return ifi.Flags&net.FlagLoopback == 0 && slices.ContainsFunc(all, func(own Address) bool {
		return own.Addr() == k.Local.WithZone("") && !own.IsSingleIP()
	})
}

// FailTogether returns a warning for each link that leaves the host by the same card or gateway as another one,
// and "" for the others. Two such links get the same text.
func FailTogether(links []Link) []string {
	warnings, exits := make([]string, len(links)), make([][]string, len(links))
	for j := range links {
		if links[j].Local.IsValid() {
			exits[j] = links[j].exits()
		}
		for i := range j {
			if shared := slices.IndexFunc(exits[i], func(e string) bool { return slices.Contains(exits[j], e) }); shared >= 0 && warnings[j] == "" {
				if warnings[j] = fmt.Sprintf("links %d and %d fail together: both go through %s", i+1, j+1, exits[i][shared]); warnings[i] == "" {
					warnings[i] = warnings[j]
				}
			}
		}
	}
	return warnings
}

// The cures for links that fail together, and for cards that answer ARP for each other.
const (
	SeparateLinks = "give each link a card, a cable and a switch of its own, and a route or an ip rule that leads through that card"
	SeparateARP   = "sysctl -w net.ipv4.conf.all.arp_ignore=1"
)
