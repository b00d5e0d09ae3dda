package sock

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"stampede/internal/kernel/netif"
)

// checkReversePath returns an error if the kernel drops everything that the hosts in others
// send to own, an address of ifi. With strict rp_filter it does so if it would answer through
// another interface. If others is empty, some addresses in the network of own stand in for them.
func checkReversePath(ifi *net.Interface, own netip.Addr, others []netip.Addr) error {
	if !own.Is4() || ifi.Flags&net.FlagLoopback != 0 || netif.Setting(ifi.Name, "rp_filter") != "1" {
		return nil
	}
	networks, err := prefixes(ifi)
	if err != nil {
		return err
	}
	if slices.Contains(networks, netip.PrefixFrom(own, own.BitLen())) {
		return nil // an address without a network, as on a dummy interface, is reached through any interface
	}
	who := "other processors"
	if len(others) == 0 {
		for _, p := range networks {
			if p.Addr() == own {
				who = "hosts in " + p.Masked().String()
				for a, n := p.Masked().Addr().Next(), 0; n < 8 && p.Contains(a); a, n = a.Next(), n+1 {
					others = append(others, a)
				}
			}
		}
	}
	through := 0
	for _, other := range others {
		switch index := netif.Route(own, other).Interface; index {
		case 0:
		case ifi.Index:
			return nil
		default:
			through = index
		}
	}
	way, err := netif.ByIndex(through)
	if err != nil {
		return nil // there is no way at all at present
	}
	return fmt.Errorf("the kernel drops what %s send to %s, because it would answer through %s, and rp_filter is strict: sysctl -w net/ipv4/conf/%[2]s/rp_filter=2",
		who, ifi.Name, way.Name) // with slashes: a name may have a dot
}
