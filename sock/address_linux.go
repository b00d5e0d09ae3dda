package sock

import (
	"net/netip"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// address is a struct sockaddr_in or sockaddr_in6, in the form that system
// calls need.
type address struct {
	raw  unix.RawSockaddrInet6 // the socket address in the kernel's format: 28 bytes, of which a sockaddr_in uses the first 16
	size uint32                // length of the socket address in bytes (socklen_t): 16 for IPv4, 28 for IPv6
}

func (a *address) pointer() *byte { return (*byte)(unsafe.Pointer(&a.raw)) }

func (a *address) inet4() *unix.RawSockaddrInet4 {
	return (*unix.RawSockaddrInet4)(unsafe.Pointer(&a.raw))
}

// set sets a to the address to. It returns false if that is not of the socket's
// family.
func (a *address) set(to netip.AddrPort, v6 bool, zones *zones) bool {
	ip := to.Addr()
	if ip.Is4In6() {
		ip = ip.Unmap()
	}
	if !ip.IsValid() || ip.Is6() != v6 {
		return false
	}
	if v6 {
		a.raw = unix.RawSockaddrInet6{Family: unix.AF_INET6, Addr: ip.As16(), Scope_id: zones.index(ip)}
		a.size = unix.SizeofSockaddrInet6
	} else {
		*a.inet4() = unix.RawSockaddrInet4{Family: unix.AF_INET, Addr: ip.As4()}
		a.size = unix.SizeofSockaddrInet4
	}
	port := (*[2]byte)(unsafe.Pointer(&a.raw.Port)) // in network byte order
	port[0], port[1] = byte(to.Port()>>8), byte(to.Port())
	return true
}

// get is the inverse of set. An IPv4 address that is mapped into IPv6 becomes
// an IPv4 address, and only link-local addresses have a zone.
func (a *address) get(zones *zones) netip.AddrPort {
	b := (*[2]byte)(unsafe.Pointer(&a.raw.Port))
	port := uint16(b[0])<<8 | uint16(b[1])
	switch a.raw.Family {
	case unix.AF_INET:
		return netip.AddrPortFrom(netip.AddrFrom4(a.inet4().Addr), port)
	case unix.AF_INET6:
		ip := netip.AddrFrom16(a.raw.Addr).Unmap()
		if a.raw.Scope_id != 0 && ip.IsLinkLocalUnicast() {
			ip = ip.WithZone(zones.name(a.raw.Scope_id))
		}
		return netip.AddrPortFrom(ip, port)
	}
	return netip.AddrPort{}
}

// zones remembers the names and indexes of interfaces, which are the zones of
// IPv6 addresses. Package net would ask netlink, which can wait for the reset of a card.
type zones struct {
	known []zone
}

type zone struct {
	index uint32
	name  string
}

// maxZones limits the memory that forged addresses can occupy.
const maxZones = 64

// reset forgets all interfaces. In a VRF, Linux reports the VRF as the zone of a link-local sender, but sends nothing to
// that zone, so the VRF gets the name of the socket's interface.
func (z *zones) reset(p *plan) {
	z.known = nil
	if p.vrf != 0 {
		z.add(uint32(p.ifi.Index), p.ifi.Name) // The interface is added first, so that index returns it for this name.
		z.add(uint32(p.vrf), p.ifi.Name)
	}
}

// name returns the name of the interface with the given index.
func (z *zones) name(index uint32) string {
	for i := range z.known {
		if z.known[i].index == index {
			return z.known[i].name
		}
	}
	answer, ok := askInterface(unix.SIOCGIFNAME, "", index)
	if !ok {
		return strconv.FormatUint(uint64(index), 10) // not stored, because the next call may succeed
	}
	z.add(index, answer.Name())
	return answer.Name()
}

// index returns the index of the interface in ip's zone, or 0 if ip has none.
func (z *zones) index(ip netip.Addr) uint32 {
	name := ip.Zone()
	if name == "" {
		return 0
	}
	for i := range z.known {
		if z.known[i].name == name {
			return z.known[i].index
		}
	}
	var index uint32
	if n, err := strconv.ParseUint(name, 10, 32); err == nil {
		index = uint32(n)
	} else if answer, ok := askInterface(unix.SIOCGIFINDEX, name, 0); ok {
		index = answer.Uint32()
	} else {
		return 0 // not stored, because the next call may succeed
	}
	z.add(index, name)
	return index
}

// askInterface makes an ioctl of netdevice(7). Those that only read a name or an index do not take the RTNL lock.
func askInterface(request uint, name string, index uint32) (answer *unix.Ifreq, ok bool) {
	fd, err := newUDP(true)
	if err != nil {
		return nil, false
	}
	defer unix.Close(fd)
	if answer, err = unix.NewIfreq(name); err != nil {
		return nil, false
	}
	answer.SetUint32(index)
	return answer, unix.IoctlIfreq(fd, request, answer) == nil
}

func (z *zones) add(index uint32, name string) {
	if len(z.known) < maxZones {
		z.known = append(z.known, zone{index, name})
	}
}

func sockaddr(at netip.AddrPort, v6 bool, z *zones) unix.Sockaddr {
	if v6 {
		return &unix.SockaddrInet6{Port: int(at.Port()), Addr: at.Addr().As16(), ZoneId: z.index(at.Addr())}
	}
	return &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}
}

// localAddress returns the address that a socket is bound to.
func localAddress(fd int, z *zones) (netip.AddrPort, error) {
	sa, err := unix.Getsockname(fd)
	if err != nil {
		return netip.AddrPort{}, os.NewSyscallError("getsockname", err)
	}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port)), nil
	case *unix.SockaddrInet6:
		ip := netip.AddrFrom16(sa.Addr)
		if sa.ZoneId != 0 {
			ip = ip.WithZone(z.name(sa.ZoneId))
		}
		return netip.AddrPortFrom(ip, uint16(sa.Port)), nil
	}
	return netip.AddrPort{}, os.NewSyscallError("getsockname", unix.EAFNOSUPPORT)
}
