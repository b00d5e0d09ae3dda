package sock

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"stampede/internal/kernel/netif"
)

// working are the flags of an interface that is up and has a carrier.
const working = net.FlagUp | net.FlagRunning

// interfaceByName returns the interface with the name or the address s.
func interfaceByName(s string) (*net.Interface, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return interfaceByAddress(a)
	}
	ifi, err := netif.ByName(s)
	if err != nil && !netif.Unanswered(err) {
		return nil, errors.New("there is no interface " + s)
	}
	return ifi, err
}

// interfaceByAddress returns the interface with the address a. Of several, it prefers one that works.
func interfaceByAddress(a netip.Addr) (*net.Interface, error) {
	a = a.Unmap()
	all, err := netif.Candidates(a)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(x, y net.Interface) int { return int(y.Flags&working) - int(x.Flags&working) })
	for i := range all {
		if a.Zone() != "" && a.Zone() != all[i].Name {
			continue
		}
		switch found, err := has(&all[i], a); {
		case err != nil:
			return nil, err
		case found:
			return &all[i], nil
		}
	}
	return nil, errors.New("no interface has the address " + a.String() + ": use one that the command ip address shows")
}

// addressOf returns the address of ifi from which the kernel would send to a
// destination, unless that may soon belong to another host, or to none. For
// IPv6, linkLocal selects the preferred kind.
func addressOf(ifi *net.Interface, v6, linkLocal bool, to netip.AddrPort) (best netip.Addr, err error) {
	var usual netip.Addr
	if to.IsValid() {
		usual, _ = localAddressTo(to)
	}
	all, err := netif.Addresses(ifi)
	if err != nil {
		return best, err
	}
	hasNetwork := slices.ContainsFunc(all, func(own netif.Address) bool { return own.Addr().Is4() && !own.IsSingleIP() })
	most := -1
	for _, own := range all {
		a := own.Addr()
		if a.Is6() != v6 {
			continue
		}
		transient := own.Transient || !v6 && hasNetwork && own.IsSingleIP() // keepalived adds addresses as /32
		// The rank has a bit for each criterion, the most important one first.
		rank := 0
		for _, fits := range []bool{!v6 || a.IsLinkLocalUnicast() == linkLocal, !transient, a == usual, own.Contains(to.Addr())} {
			rank *= 2
			if fits {
				rank++
			}
		}
		if rank > most {
			best, most = a, rank
		}
	}
	if best.IsValid() {
		return best, nil
	}
	family := "IPv4"
	if v6 {
		family = "IPv6"
	}
	return netip.Addr{}, fmt.Errorf("%s has no %s address", ifi.Name, family)
}

// onlyInterface returns the interface to other hosts if there is no more than one.
func (p *plan) onlyInterface() (*net.Interface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(i net.Interface) bool {
		_, err := addressOf(&i, p.v6, false, netip.AddrPort{})
		return err != nil || i.Flags&net.FlagUp == 0 || i.Flags&net.FlagLoopback != 0 || p.multicast() && i.Flags&net.FlagMulticast == 0
	})
	hasLink := func(i net.Interface) bool { return i.Flags&net.FlagRunning != 0 }
	if slices.ContainsFunc(all, hasLink) {
		all = slices.DeleteFunc(all, func(i net.Interface) bool { return !hasLink(i) })
	}
	if len(all) == 1 {
		return &all[0], nil
	}
	names := "none"
	for i := range all {
		names = strings.TrimPrefix(names+", "+all[i].Name, "none, ")
	}
	return nil, fmt.Errorf("%d interfaces could be used (%s), not one: set interface, or set bind to the address of an interface", len(all), names)
}

func prefixes(ifi *net.Interface) (all []netip.Prefix, err error) {
	addresses, err := netif.Addresses(ifi)
	for _, own := range addresses {
		all = append(all, own.Prefix)
	}
	return all, err
}

// localAddressTo returns this host's address on the route to the address to. It
// sends nothing.
func localAddressTo(to netip.AddrPort) (netip.Addr, error) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}
