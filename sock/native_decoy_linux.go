package sock

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Linux merges arriving datagrams (GRO) at the NIC, and only if it finds a socket with UDP_GRO for them there. It does
// not find one that is bound to a bond, VLAN or bridge above the NIC. The socket of an IPv6 group must be bound to its
// interface, or it would get the group's datagrams from other interfaces, and count their drops as its own overruns.
//
// So an IPv6 group has a second socket, the decoy, with the same address and no interface. The kernel finds the decoy,
// merges the datagrams, and delivers them to the members of the group. The decoy joins no group, and receives nothing.

// openDecoy opens the decoy if the socket needs one. A failure only costs CPU time, so it is no error.
func (s *nativeSocket) openDecoy() {
	p := s.plan
	if !p.v6 || !p.multicast() || p.loopback || s.status.info.GRO.Mode != ModeOn {
		return
	}
	var err error
	s.decoy, err = newUDP(true)
	if err == nil {
		err = s.bindDecoy()
	}
	if err != nil {
		s.status.degrade("gro on a bond, VLAN or bridge", err)
	}
}

func (s *nativeSocket) bindDecoy() error {
	err := errors.Join(
		s.set(s.decoy, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_ALL, 0, "IPV6_MULTICAST_ALL"),
		s.set(s.decoy, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1, "SO_REUSEADDR"),
		s.set(s.decoy, unix.IPPROTO_UDP, unix.UDP_GRO, 1, "UDP_GRO"))
	if err != nil {
		return err
	}
	if err := bind(s.decoy, s.plan.zonedGroup(), true, &s.zones); err != nil {
		return err
	}
	// Binding to a link-local group also binds a socket to the group's interface. Disconnecting undoes only that.
	return disconnect(s.decoy)
}

// disconnect connects a UDP socket to the address family AF_UNSPEC (connect(2)).
func disconnect(fd int) error {
	unspecified := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, errno := unix.Syscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&unspecified)), unsafe.Sizeof(unspecified))
	if errno != 0 {
		return os.NewSyscallError("connect", errno)
	}
	return nil
}
