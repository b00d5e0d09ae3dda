package sock

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
)

// Since Linux 5.18, netlink tells which program has added an address.
const (
	ifaProto   = 11 // IFA_PROTO: the netlink attribute that tells who has added an IP address
	keepalived = 18 // RTPROT_KEEPALIVED: the value of IFA_PROTO for an IP address that keepalived has added
)

// transientAddresses returns the addresses of an interface that may soon belong to
// another host, or to none: a floating one of keepalived, a temporary one of
// IPv6, one that is being replaced.
func transientAddresses(ifi *net.Interface) map[netip.Addr]bool {
	transient, shortest := map[netip.Addr]bool{}, 32
	own := prefixes(ifi)
	for _, p := range own {
		if p.Addr().Is4() {
			shortest = min(shortest, p.Bits())
		}
	}
	for _, p := range own { // keepalived adds addresses without their network
		transient[p.Addr()] = p.Addr().Is4() && p.Bits() == 32 && shortest < 32
	}
	b, _ := syscall.NetlinkRIB(unix.RTM_GETADDR, unix.AF_UNSPEC)
	messages, _ := syscall.ParseNetlinkMessage(b)
	for _, m := range messages {
		if m.Header.Type != unix.RTM_NEWADDR || len(m.Data) < unix.SizeofIfAddrmsg || binary.NativeEndian.Uint32(m.Data[4:]) != uint32(ifi.Index) {
			continue
		}
		flags, protocol, address := uint32(m.Data[2]), byte(0), netip.Addr{}
		attributes, _ := syscall.ParseNetlinkRouteAttr(&m)
		for _, a := range attributes {
			switch {
			case a.Attr.Type == unix.IFA_LOCAL || a.Attr.Type == unix.IFA_ADDRESS && !address.IsValid():
				address, _ = netip.AddrFromSlice(a.Value)
			case a.Attr.Type == unix.IFA_FLAGS && len(a.Value) == 4:
				flags = binary.NativeEndian.Uint32(a.Value)
			case a.Attr.Type == ifaProto && len(a.Value) == 1:
				protocol = a.Value[0]
			}
		}
		if address.Is4() {
			flags &^= unix.IFA_F_TEMPORARY // it is IFA_F_SECONDARY there, which says nothing about the future
		}
		if flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DEPRECATED|unix.IFA_F_TENTATIVE) != 0 || protocol == keepalived {
			transient[address] = true
		}
	}
	return transient
}

// checkReversePath returns an error if the kernel drops everything that the hosts in others
// send to own, an address of ifi. With strict rp_filter it does so if it would answer through
// another interface. If others is empty, some addresses in the network of own stand in for them.
func checkReversePath(ifi *net.Interface, own netip.Addr, others []netip.Addr) error {
	if !own.Is4() || ifi.Flags&net.FlagLoopback != 0 || netif.Setting(ifi.Name, "rp_filter") != "1" {
		return nil
	}
	if slices.Contains(prefixes(ifi), netip.PrefixFrom(own, own.BitLen())) {
		return nil // an address without a network, as on a dummy interface, is reached through any interface
	}
	who := "other processors"
	if len(others) == 0 {
		for _, p := range prefixes(ifi) {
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
	way, err := net.InterfaceByIndex(through)
	if err != nil {
		return nil // there is no way at all at present
	}
	return fmt.Errorf("the kernel drops what %s send to %s, because it would answer through %s, and rp_filter is strict: sysctl -w net/ipv4/conf/%[2]s/rp_filter=2",
		who, ifi.Name, way.Name) // with slashes: a name may have a dot
}
