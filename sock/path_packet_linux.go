package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/packet"
	"stampede/internal/kernel/poll"
)

// A packet socket takes Ethernet addresses from the kernel's tables, because those in arriving frames can be forged. Its
// filters are classic BPF, because eBPF would need more privileges. Its frames pass the device's queue: PACKET_QDISC_BYPASS
// would ignore traffic shaping, and drop the trains that a NIC cannot segment.

// packetSocket is the packet socket of a rawPath or a ringPath.
type packetSocket struct {
	*base
	fd          int  // -1 = not open
	bufferBytes int  // size of the receive buffer
	trains      bool // whether the kernel passes trains through packet sockets
	deaf        bool // whether the UDP sockets receive everything, and this one nothing
	sender      *sender

	// These are the results of the last call of checkArrivals.
	seen     arrivalCounts
	bypasses int // calls that have found a loss since this socket last received something
}

// arrivalCounts counts what has become of the packets that arrived.
type arrivalCounts struct {
	frames, all uint64 // packets that were read from the packet socket, and from all sockets
	filtered    int64  // packets of others that the UDP sockets have dropped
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
	s.mark(s.fd, unix.AF_PACKET)
	s.trains = s.probeTrain()
	s.setBuffer(s.fd, "send buffer", unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, p.SendBufferBytes, p.defaultSendBuffer())
	s.bufferBytes = s.setReceiveBuffer(s.fd)
	i.ReceiveBufferBytes = min(i.ReceiveBufferBytes, s.bufferBytes)
	return nil
}

// bind makes the socket receive what the program keeps of one protocol's frames at the interface.
func (s *packetSocket) bind(protocol uint16, program []bpf.RawInstruction) error {
	if err := s.obstacle(); err != nil { // the interface may be a new one
		return fmt.Errorf("%w: %w", err, ErrReopen)
	}
	if s.deaf {
		program = packet.KeepNone
	}
	if err := s.attachFilter(s.fd, program); err != nil {
		return err
	}
	return os.NewSyscallError("bind", unix.Bind(s.fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: s.plan.ifi.Index}))
}

// isBound reports whether the socket has an interface. The kernel unbinds it when that leaves the network namespace.
// In doubt it reports true.
func (s *packetSocket) isBound() bool {
	name, _ := unix.Getsockname(s.fd)
	link, ok := name.(*unix.SockaddrLinklayer)
	return !ok || link.Ifindex > 0
}

// attach gives a sender a new packetSender, and returns that.
func (s *packetSocket) attach(to *sender) *packetSender {
	to.packet, s.status.info.Kind = newPacketSender(s.base, s.fd), s.plan.Kind
	s.sender, to.packet.trains = to, s.trains
	return to.packet
}

// checkArrivals returns to UDP if the device gives arrivals to IP without showing them to the packet socket, as
// ipvlan does in the mode l3s. Then the filters of the UDP sockets drop packets, and nothing can be received.
// r must have asked the kernel for the drops. The caller must attach its filters again if the result is true.
func (s *packetSocket) checkArrivals(r *receiver) (changed bool) {
	const enough = 3 // one or two may have been on their way between the two sockets
	now, before := arrivalCounts{frames: r.sources[0].packets, filtered: -int64(s.status.loopedBack)}, s.seen
	for i := range r.sources {
		if now.all += r.sources[i].packets; i > 0 {
			now.filtered += int64(r.sources[i].dropped)
		}
	}
	if s.seen = now; s.deaf || now.frames != before.frames {
		s.bypasses = 0
	} else if now.all == before.all && now.filtered > before.filtered && s.isBound() {
		if n, errno := s.kernel.poll(poll.Set(descriptors(r.sources)), 0); n == 0 && errno == 0 { // so no buffer is full
			s.bypasses++
		}
	}
	if s.bypasses < enough {
		return false
	}
	s.deaf = true
	s.status.guard.afterSend(func() {
		s.sender.packet = nil
		s.reportUDP(fmt.Errorf("datagrams arrive at %s, but its driver does not show them to packet sockets", s.plan.ifi.Name))
	})
	return true
}

// complain reports a failure to change the filters.
func (s *packetSocket) complain(err error) {
	if err != nil {
		s.status.degrade("filter", err)
	}
}

func (s *packetSocket) source() source {
	return source{fd: s.fd, heads: make([]packet.Head, s.status.info.RingSlots), read: s.kernel.recvmmsg}
}

func (s *packetSocket) close() {
	if s.fd >= 0 {
		unix.Close(s.fd)
	}
}

// probeTrain reports whether the kernel sends trains from packet sockets. It
// sends one to the loopback interface, where nothing receives it.
func (s *packetSocket) probeTrain() bool {
	lo, err := netif.ByName("lo")
	if err != nil {
		return false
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
	_, errno := s.kernel.sendmmsg(s.fd, []unix.Mmsghdr{msg})
	return errno == 0
}
