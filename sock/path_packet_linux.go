package sock

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"stampede/internal/kernel/packet"
)

// packetSocket is the packet socket of a rawPath or a ringPath.
type packetSocket struct {
	*base
	fd          int // -1 = not open
	bufferBytes int // size of the receive buffer
}

// obstacle returns why a Raw or Ring socket is not possible here, as far as that is known
// without a packet socket.
func (s *packetSocket) obstacle() error {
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

// open opens the socket, which receives nothing until bind.
func (s *packetSocket) open() (err error) {
	p, i := s.plan, &s.status.info
	if err = s.obstacle(); err != nil {
		return err
	}
	if s.fd, err = s.kernel.packetSocket(); err != nil {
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
		if err = s.set(s.fd, unix.SOL_PACKET, o.option, 1, o.name); err != nil {
			return err
		}
	}
	if err = s.probeTrain(); err != nil {
		return err
	}
	s.setBuffer(s.fd, "send buffer", unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, p.SendBufferBytes, defaultSendBuffer)
	s.bufferBytes = s.setReceiveBuffer(s.fd)
	i.ReceiveBufferBytes = min(i.ReceiveBufferBytes, s.bufferBytes)
	return nil
}

// bind makes the socket receive what the program keeps of one protocol's frames at the interface.
func (s *packetSocket) bind(protocol uint16, program []bpf.RawInstruction) error {
	if err := s.obstacle(); err != nil { // the interface may be a new one
		return fmt.Errorf("%w: %w", err, ErrReopen)
	}
	if err := s.attachFilter(s.fd, program); err != nil {
		return err
	}
	return os.NewSyscallError("bind", unix.Bind(s.fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: s.plan.ifi.Index}))
}

// attach gives a sender a new packetSender, and returns that.
func (s *packetSocket) attach(to *sender) *packetSender {
	to.packet, s.status.info.Kind = newPacketSender(s.base, s.fd), s.plan.Kind
	to.udp.setTTL(0)
	return to.packet
}

func (s *packetSocket) source() source {
	return source{fd: s.fd, heads: make([]packet.Head, s.status.info.RingSlots), read: s.kernel.recvmmsg}
}

func (s *packetSocket) close() {
	if s.fd >= 0 {
		unix.Close(s.fd)
	}
}

// probeTrain finds out whether the kernel sends trains from packet sockets. It
// sends one to the loopback interface, where nothing receives it.
func (s *packetSocket) probeTrain() error {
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
	if _, errno := s.kernel.sendmmsg(s.fd, []unix.Mmsghdr{msg}); errno == unix.EINVAL {
		return errors.New("the kernel sends no trains from packet sockets: it needs Linux 6.2")
	}
	return nil
}
