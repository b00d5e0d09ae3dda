package sock

import (
	"net"
	"net/netip"
	"slices"
)

// A successorFinder looks for an interface that has replaced that of a socket, with another name and address. A container
// gets one when it is connected to its network again.
//
// The host's other networks do not count, although the routes lead there while the socket's interface is gone. That
// interface may return, and a socket that was opened meanwhile would stay in the wrong network.
type successorFinder struct {
	plan       *plan
	interfaces []net.Interface // the host's other interfaces when the socket was opened
	addresses  []net.Addr      // all addresses of the host at that time
}

// newSuccessorFinder returns nil if the kernel cannot be asked.
func newSuccessorFinder(p *plan) *successorFinder {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	interfaces = slices.DeleteFunc(interfaces, func(i net.Interface) bool { return i.Index == p.ifi.Index })
	return &successorFinder{plan: p, interfaces: interfaces, addresses: addresses}
}

// find returns the name and address of a new interface that leads to the socket's old network, or to its group or peer.
func (f *successorFinder) find() (name string, address netip.Addr, found bool) {
	if f == nil {
		return "", netip.Addr{}, false
	}
	old := f.plan.ifAddr
	for _, to := range []netip.AddrPort{netip.AddrPortFrom(old, 9), f.plan.anywhere()} {
		ifi, err := f.plan.interfaceTo(to)
		if err != nil || ifi.Flags&working != working {
			continue
		}
		a, err := addressOf(ifi, old.Is6(), old.IsLinkLocalUnicast(), to)
		if err == nil && a.IsLinkLocalUnicast() == old.IsLinkLocalUnicast() && f.isNew(ifi, a) {
			return ifi.Name, a, true
		}
	}
	return "", netip.Addr{}, false
}

// isNew reports whether the host had neither the interface nor the address when the socket was opened.
func (f *successorFinder) isNew(ifi *net.Interface, a netip.Addr) bool {
	for _, known := range f.addresses {
		if n, ok := known.(*net.IPNet); ok && n.IP.Equal(a.AsSlice()) {
			return false
		}
	}
	return !slices.ContainsFunc(f.interfaces, func(known net.Interface) bool { return known.Index == ifi.Index })
}
