package sock

import (
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/packet"
)

// packetSender is the carrier of a packet socket. It writes whole frames.
type packetSender struct {
	*base
	vector *sendVector
	fd     int
	trains bool // whether the kernel takes trains from the socket

	fallback     fallback // from frames to UDP
	trainRefused bool     // whether the fallback began with a train
	checks       uint32   // value of hostState.checks when a Raw socket last read the interface's MAC address and MTU

	mac          [6]byte
	template     packet.Head                 // head of the packets to the group
	heads        [maxSendPackets]packet.Head // by packet
	whole        [packet.FrameBytes]byte     // first packet of a system call with its head, if they fit
	short        [1]unix.Mmsghdr             // header of sendShort
	shortPart    unix.Iovec                  // the only part of short, in whole
	wasEmpty     bool                        // whether the device had no packets of this socket at the last ENOBUFS
	groupRefused bool                        // framing.refused for the group
	othersHere   bool                        // whether this host may have other members of the group, which need a copy by UDP

	// Only a Ring socket has tables, and with them sends unicast.
	tables       *netif.Tables
	updateTables func()
	ttl          int    // time to live of unicast datagrams
	routeVersion uint64 // value of Tables.RouteVersion when the interface's MAC address and MTU were last read
	sends        uint64 // number of Send calls so far, which identifies the current one
}

// framing is how a Ring socket sends to a destination.
type framing struct {
	refused bool   // whether the last frame was dropped by a filter of this host, and not for a full queue
	version uint64 // value of Tables.Version when the destination's frame headers were built; a change forces a rebuild
	usable  bool   // whether frames can be sent straight to the destination: its next hop has a known MAC on the socket's interface
	head    packet.Head
	lastUDP uint64 // number of the last Send call that used UDP for the destination; the rest of that call does too, to keep the order
}

func newPacketSender(b *base, fd int) *packetSender {
	p, i := b.plan, &b.status.info
	s := &packetSender{base: b, fd: fd, mac: [6]byte(p.ifi.HardwareAddr)}
	s.vector = newSendVector(b, s)
	s.shortPart.Base, s.short[0].Hdr.Iov = &s.whole[0], &s.shortPart
	s.short[0].Hdr.SetIovlen(1)
	s.vector.maxSegment = p.ifi.MTU - headersIPv4
	if p.multicast() {
		s.template = packet.NewHead(s.mac, packet.GroupMAC(p.Group.Addr()), i.Local, p.Group, i.TTL)
		s.template.SetTOS(p.trafficClass())
	}
	return s
}

// carries reports whether frames may be used for b. A batch goes one way as a whole, so that it stays in order.
func (s *packetSender) carries(b *batch.SendBatch) bool {
	isTrain := func(t batch.Train) bool { return t.Count > 1 }
	return !s.fallback.isActive() && !s.status.host.addressLost.Load() &&
		(s.trains || !s.sendsTrains() || !slices.ContainsFunc(b.Trains, isTrain))
}

// begin starts a Send. It applies the changes of the kernel's tables.
func (s *packetSender) begin(b *batch.SendBatch) {
	s.vector.begin(b)
	s.sends++
	if s.tables == nil {
		if checks := s.status.host.checks.Load(); checks != s.checks {
			s.checks = checks
			s.readInterface()
		}
		return
	}
	if s.updateTables(); s.routeVersion == s.tables.RouteVersion {
		return
	}
	s.routeVersion = s.tables.RouteVersion
	s.tables.Version++ // the heads of all destinations contain mac, so reaches must make them again
	s.readInterface()
}

// readInterface reads the interface's MAC address and MTU. Neither call takes the RTNL lock.
func (s *packetSender) readInterface() {
	name, _ := unix.Getsockname(s.fd)
	if link, ok := name.(*unix.SockaddrLinklayer); ok && int(link.Halen) == len(s.mac) {
		s.mac = [6]byte(link.Addr[:])
		s.template.SetSource(s.mac)
	}
	if request, err := unix.NewIfreq(s.plan.ifi.Name); err == nil && unix.IoctlIfreq(s.fd, unix.SIOCGIFMTU, request) == nil {
		s.vector.maxSegment = int(request.Uint32()) - headersIPv4
	}
}

// reaches reports whether the present Send writes whole frames to d, an entry of ds. Once it has used UDP
// for d, it continues to, so that the datagrams stay in order.
func (s *packetSender) reaches(d *destination, ds *destinations) bool {
	if s.tables == nil || d == nil {
		return false
	}
	f := &d.framing
	if f.version != s.tables.Version && d.address.Addr().Is4() {
		n, current := ds.neighbour(d)
		f.version, f.usable = s.tables.Version, current && n.Ethernet && d.way.Hop.Interface == s.plan.ifi.Index
		f.head = packet.NewHead(s.mac, n.MAC, s.status.info.Local, d.address, s.ttl)
		f.head.SetTOS(s.plan.trafficClass())
		if n.Stale() { // one Send by UDP makes the kernel verify the address, which frames do not
			f.lastUDP = s.sends
		}
	}
	if !f.usable {
		f.lastUDP = s.sends
	}
	return f.lastUDP != s.sends
}

// address copies a first packet that is short behind its head, because one piece of memory needs a cheaper system call.
func (s *packetSender) address(i int, _ *unix.Msghdr, o outgoing, parts [][]byte) ([]byte, [][]byte, bool) {
	bytes, segmentBytes := int(o.bytes()), 0
	if o.runt {
		bytes += batch.RuntBytes
	}
	if o.isTrain() {
		segmentBytes = o.train.SegmentBytes
	}
	h := &s.heads[i]
	if *h = s.template; o.to != nil {
		*h = o.to.framing.head
	}
	h.Set(bytes, segmentBytes)
	if i > 0 || packet.HeadBytes+bytes > len(s.whole) {
		return h[:], parts, true
	}
	whole := append(s.whole[:0], h[:]...)
	for _, part := range parts {
		whole = append(whole, part...)
	}
	return whole, nil, true
}

// sendShort tries once to send a datagram to d without the vector, and reports whether it has. That ends the Send.
func (s *packetSender) sendShort(d *destination, parts [][]byte, bytes int) bool {
	if packet.HeadBytes+bytes > len(s.whole) || d.framing.refused || s.fallback.trying {
		return false
	}
	frame := append(s.whole[:0], d.framing.head[:]...)
	(*packet.Head)(frame).Set(bytes, 0)
	for _, part := range parts {
		frame = append(frame, part...)
	}
	s.shortPart.SetLen(len(frame))
	if n, _ := s.kernel.sendmmsg(s.fd, s.short[:]); n != 1 {
		return false
	}
	s.vector.begin(nil)
	c := &s.status.stats
	c.SendCalls++
	c.SentPackets++
	c.SentDatagrams++
	c.SentBytes += uint64(bytes)
	return true
}

func (s *packetSender) nextRun(packets []outgoing) (fd, n int) { return s.fd, len(packets) }

// handleError gives up if the interface has changed, or refuses trains of this kind.
func (s *packetSender) handleError(_ int, errno syscall.Errno, o outgoing, tries int) action {
	switch errno {
	case unix.ENOBUFS:
		// A full queue and an egress filter give the same error. If it comes again after all earlier
		// packets have left, waiting does not help, and would only delay other destinations.
		refused := s.refused(o)
		if *refused = *refused || tries > 0 && s.wasEmpty; *refused {
			s.status.stats.DroppedNoBuffers += o.datagrams()
			return skip
		}
		m, err := s.kernel.memInfo(s.fd)
		s.wasEmpty = err == nil && m[unix.SK_MEMINFO_WMEM_ALLOC] == 0
	case unix.EINTR, unix.EAGAIN, unix.ENOMEM, unix.EBADF, unix.ENOTSOCK, unix.EFAULT, unix.ENOSYS:
	case unix.ENETDOWN: // the socket works again when the interface is up
	default:
		if errno != unix.EMSGSIZE || o.isTrain() {
			return giveUp
		}
	}
	return undecided
}

func (s *packetSender) count(packets []outgoing) {
	for _, o := range packets {
		*s.refused(o) = false
		s.noteSentFrame(o)
	}
}

func (s *packetSender) refused(o outgoing) *bool {
	if o.to == nil {
		return &s.groupRefused
	}
	return &o.to.framing.refused
}
