package sock

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/packet"
)

// A Raw socket sends and receives the datagrams of the group through a packet
// socket (packet(7)), with Ethernet, IP and UDP headers of its own. The kernel
// does not look for a route, a destination or a firewall rule on this way. The bytes
// on the wire are those of a Native socket.
//
// A Raw socket also has the UDP sockets of a Native one:
//
//   - The unicast socket sends to single addresses, which would need routes and
//     ARP here. It also sends to the group with TTL 0, which reaches the members on
//     this host, if there are any: they do not hear what a packet socket sends.
//   - The group's socket receives only from other members on this host, because a
//     packet socket does not hear them. The kernel also needs it to announce the
//     host's membership in the group, and to merge trains (UDP_GRO).

// openPacket opens the packet socket of a Raw or Ring socket. If that is not possible, the
// socket continues as a Native one.
func (s *nativeSocket) openPacket() error {
	p, i := s.plan, &s.status.info
	if p.Kind != Raw && p.Kind != Ring {
		return nil
	}
	err := s.rawObstacle()
	if err == nil {
		err = s.bindPacket()
	}
	if err != nil {
		s.closePacket()
		s.status.degrade(p.Kind.String(), err)
		return nil
	}
	i.Kind = p.Kind
	if s.bypass != nil {
		return s.filterUDP()
	}
	return nil
}

// rawObstacle returns why a Raw or Ring socket is not possible here, as far as that is known
// without a packet socket.
func (s *nativeSocket) rawObstacle() error {
	p := s.plan
	switch {
	case !p.multicast() && p.Kind == Raw:
		return errors.New("there is no multicast group")
	case p.v6:
		return errors.New("only IPv4 is supported")
	case p.loopback:
		return errors.New("the loopback interface does not support it")
	case len(p.ifi.HardwareAddr) != 6:
		return fmt.Errorf("%s is not an Ethernet interface", p.ifi.Name)
	case leavesTags(p.ifi.Name):
		return fmt.Errorf("the VLAN interface %s leaves the tags in the frames (reorder_hdr off)", p.ifi.Name)
	}
	return nil
}

// leavesTags reports whether an interface is a VLAN whose frames keep their tags.
func leavesTags(device string) bool {
	about, _ := os.ReadFile("/proc/thread-self/net/vlan/" + device)
	return strings.Contains(string(about), "REORDER_HDR: 0")
}

// bindPacket opens the packet socket and binds it to the interface.
func (s *nativeSocket) bindPacket() (err error) {
	p, i := s.plan, &s.status.info
	if s.packet, err = s.kernel.packetSocket(); err != nil {
		err = os.NewSyscallError("socket AF_PACKET", err)
		switch {
		case errors.Is(err, unix.EPERM):
			err = fmt.Errorf("%w: it needs the capability CAP_NET_RAW", err)
		case errors.Is(err, unix.EAFNOSUPPORT):
			err = fmt.Errorf("%w: RestrictAddressFamilies in the systemd unit forbids it, or the kernel has no packet sockets", err)
		}
		return err
	}
	for _, o := range []struct {
		option int
		name   string
	}{{unix.PACKET_VNET_HDR, "PACKET_VNET_HDR"}, {unix.PACKET_IGNORE_OUTGOING, "PACKET_IGNORE_OUTGOING"}} {
		if err = s.set(s.packet, unix.SOL_PACKET, o.option, 1, o.name); err != nil {
			return err
		}
	}
	if err = s.probeRawTrain(); err != nil {
		return err
	}
	s.setBuffer(s.packet, "send buffer", unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, p.SendBufferBytes, defaultSendBuffer)
	granted := s.setReceiveBuffer(s.packet)
	if p.Kind == Raw {
		s.trySet(s.packet, unix.SOL_SOCKET, unix.SO_RXQ_OVFL, 1, "SO_RXQ_OVFL")
	} else if err = s.openBypass(granted); err != nil {
		return err
	} else {
		granted = min(granted, s.bypass.frames.Bytes())
	}
	i.ReceiveBufferBytes = min(i.ReceiveBufferBytes, granted)
	return s.aimPacket()
}

// aimPacket binds the packet socket to the interface.
func (s *nativeSocket) aimPacket() error {
	program, protocol := packet.GroupFilter, packet.IPProtocol
	if s.bypass != nil {
		program, protocol = packet.RingFilter, packet.AllProtocols
	}
	if err := s.kernel.attachFilter(s.packet, program(s.plan.ifi.Index, s.plan.Group, s.status.info.Local)); err != nil {
		return os.NewSyscallError("setsockopt SO_ATTACH_FILTER", err)
	}
	return os.NewSyscallError("bind", unix.Bind(s.packet, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: s.plan.ifi.Index}))
}

// probeRawTrain finds out whether the kernel sends trains from packet sockets. It
// sends one to the loopback interface, where nothing receives it.
func (s *nativeSocket) probeRawTrain() error {
	lo, err := net.InterfaceByName("lo")
	if err != nil {
		return nil // missing support then shows when the first train is sent
	}
	here := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 9)
	h := packet.NewHead([6]byte{}, packet.GroupMAC(here.Addr()), here, here, 1)
	h.Set(2, 1)
	train := append(h[:], 0, 0)
	to := &unix.RawSockaddrLinklayer{Family: unix.AF_PACKET, Protocol: packet.IPProtocol, Ifindex: int32(lo.Index)}
	msg := unix.Mmsghdr{Hdr: unix.Msghdr{Name: (*byte)(unsafe.Pointer(to)), Namelen: unix.SizeofSockaddrLinklayer}}
	v := unix.Iovec{Base: &train[0]}
	v.SetLen(len(train))
	msg.Hdr.Iov = &v
	msg.Hdr.SetIovlen(1)
	if _, errno := s.kernel.sendmmsg(s.packet, []unix.Mmsghdr{msg}); errno == unix.EINVAL {
		return errors.New("the kernel sends no trains from packet sockets: it needs Linux 6.2")
	}
	return nil
}

func (s *nativeSocket) closePacket() {
	if s.bypass != nil {
		s.bypass.close()
		s.bypass = nil
	}
	if s.packet >= 0 {
		unix.Close(s.packet)
		s.packet = -1
	}
}
