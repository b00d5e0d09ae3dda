//go:build !linux

package netif

import (
	"net"
	"net/netip"
)

// ByName is net.InterfaceByName.
func ByName(name string) (*net.Interface, error) { return net.InterfaceByName(name) }

// ByIndex is net.InterfaceByIndex.
func ByIndex(index int) (*net.Interface, error) { return net.InterfaceByIndex(index) }

// Candidates returns the interfaces that may have an address, which are all.
func Candidates(netip.Addr) ([]net.Interface, error) { return net.Interfaces() }

// Addresses returns the addresses of an interface. It has none if it has disappeared.
func Addresses(ifi *net.Interface) (all []Address, err error) {
	listed, err := ifi.Addrs()
	for _, a := range listed {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, Address{Prefix: p, Interface: ifi.Index})
		}
	}
	return all, err
}

// LacksGroup returns false: groups are checked on Linux only.
func LacksGroup(int, netip.Addr) bool { return false }

// VRF returns 0: only Linux has VRFs.
func VRF(int) int { return 0 }

// ReadQueue returns no counters: they are known on Linux only.
func ReadQueue(device string) (q Queue, err error) { return q, nil }

// Route returns no route: routes are known on Linux only.
func Route(from, to netip.Addr) Hop { return Hop{} }

// ARPGuard is needed on Linux only.
type ARPGuard struct{}

// SharesARP returns false.
func SharesARP([]Link) bool { return false }

// GuardARP returns no guard.
func GuardARP([]Link) (*ARPGuard, error) { return nil, nil }

// Seen returns "".
func (*ARPGuard) Seen() string { return "" }

// Close does nothing.
func (*ARPGuard) Close() {}
