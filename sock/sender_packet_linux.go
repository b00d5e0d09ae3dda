package sock

import (
	"os"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/kernel/packet"
)

// rawState is the state that the sender of a packet socket needs beyond that of a UDP sender.
type rawState struct {
	udp        *sender                 // sender of the ordinary UDP socket, which takes over if the packet socket fails
	restore    func()                  // restores the UDP socket's multicast TTL, which is 0 while the packet socket sends to the other hosts
	bypass     *bypass                 // mapped receive ring and route tables with which Kind Ring bypasses the IP stack; nil for Kind Raw
	template   packet.Head             // prebuilt virtio, Ethernet, IP and UDP headers for packets to the multicast group
	whole      [packet.FrameBytes]byte // buffer that joins headers and payload of a send call's first packet, if they fit, for a cheaper system call
	heads      []packet.Head           // virtio, Ethernet, IP and UDP headers of each packet to send, indexed like sender.msgs
	othersHere bool                    // whether this host may have other multicast members, which need a copy by UDP; always true for Ring
	maxPayload int                     // largest UDP payload in bytes that the interface's MTU allows
}

// refuses reports whether a train must be sent as single datagrams: the kernel refuses a datagram
// that exceeds the MTU only if it is not in a train.
func (r *rawState) refuses(t *batch.Train) bool { return r != nil && t.SegmentBytes > r.maxPayload }

// newRawSender returns the sender that writes to the packet socket.
func (s *nativeSocket) newRawSender() *sender {
	p, i := s.plan, &s.status.info
	r := newSender(s.kernel, s.packet, p, s.status, &s.zones)
	ttl := func(n int) { s.trySet(s.sender.fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, n, "IP_MULTICAST_TTL") }
	r.rawState = &rawState{
		udp: s.sender, restore: func() { ttl(i.TTL) },
		bypass: s.bypass, heads: make([]packet.Head, len(r.msgs)), maxPayload: p.ifi.MTU - headersIPv4,
		othersHere: s.othersHere || s.bypass != nil, // a Ring socket leaves the decision to NoLoopback
	}
	if s.bypass != nil {
		s.bypass.routeVersion = 0 // makes followTables read the interface again
	}
	if p.multicast() {
		r.template = packet.NewHead([6]byte(p.ifi.HardwareAddr), packet.GroupMAC(p.Group.Addr()), i.Local, p.Group, i.TTL)
		ttl(0) // only for this host
	}
	return r
}

// head returns the head of packet i, and the parts that must follow it. It copies a first packet
// that is short behind its head, because one piece of memory needs a cheaper system call.
func (r *rawState) head(i int, o outgoing, parts [][]byte) ([]byte, [][]byte) {
	bytes, segmentBytes := int(o.bytes()), 0
	if o.runt {
		bytes += batch.RuntBytes
	}
	if o.isTrain() {
		segmentBytes = o.train.SegmentBytes
	}
	h := &r.heads[i]
	if *h = r.template; o.to != nil {
		*h = o.to.framing.head
	}
	h.Set(bytes, segmentBytes)
	if i > 0 || packet.HeadBytes+bytes > len(r.whole) {
		return h[:], parts
	}
	whole := append(r.whole[:0], h[:]...)
	for _, part := range parts {
		whole = append(whole, part...)
	}
	return whole, nil
}

// fallBack gives up the packet socket, and leaves the packets from done on to the UDP
// socket. It happens if the interface changes, or refuses trains of this kind.
func (s *sender) fallBack(done int, errno unix.Errno) error {
	u, rest := s.udp, s.pending[done:s.n]
	if u.raw != nil {
		u.raw = nil
		s.restore()
		s.status.info.Kind = Native
		s.status.degrade(s.plan.Kind.String(), os.NewSyscallError("sendmmsg", errno))
		s.status.publish()
	}
	for _, o := range rest {
		add := u.add
		if o.datagram == wholeTrain {
			add = u.addTrain
		}
		if err := add(o); err != nil {
			return err
		}
	}
	return nil
}

// framing is how a Ring socket sends to a destination.
type framing struct {
	version uint64 // value of Tables.Version when the destination's frame headers were built; a change forces a rebuild
	usable  bool   // whether frames can be sent straight to the destination: its next hop has a known MAC on the socket's interface
	head    packet.Head
	lastUDP uint64 // number of the last Send call that used UDP for the destination; the rest of that call does too, to keep the order
}

// followTables applies the changes of the kernel's tables. Each Send of a Ring socket begins with
// this call, on the sender of the packet socket.
func (s *sender) followTables() {
	b := s.bypass
	b.sends++
	if events := b.monitored - 1; b.monitor.Collect()&(1<<events) == 0 {
		b.tables.Update()
		b.monitor.Arm(events)
	}
	if b.routeVersion == b.tables.RouteVersion {
		return
	}
	b.routeVersion = b.tables.RouteVersion
	b.tables.Version++ // the heads of all destinations contain mac, so takesFrames must make them again
	if name, _ := unix.Getsockname(s.fd); name != nil {
		b.mac = [6]byte(name.(*unix.SockaddrLinklayer).Addr[:])
		s.template.SetSource(b.mac)
	}
	if request, err := unix.NewIfreq(s.plan.ifi.Name); err == nil && unix.IoctlIfreq(s.fd, unix.SIOCGIFMTU, request) == nil {
		s.maxPayload = int(request.Uint32()) - headersIPv4
	}
}

// takesFrames reports whether the present Send writes whole frames to d. Once it has used UDP
// for d, it continues to, so that the datagrams stay in order.
func (s *sender) takesFrames(d *destination) bool {
	if s.raw == nil || s.raw.bypass == nil || d == nil {
		return false
	}
	b, f := s.raw.bypass, &d.framing
	if f.version != b.tables.Version && d.address.Addr().Is4() {
		n := s.destinations.neighbour(d)
		f.version, f.usable = b.tables.Version, n.Ethernet && d.hop.Interface == s.plan.ifi.Index
		f.head = packet.NewHead(b.mac, n.MAC, s.status.info.Local, d.address, b.ttl)
		if n.Stale() { // one Send by UDP makes the kernel verify the address, which frames do not
			f.lastUDP = b.sends
		}
	}
	if !f.usable {
		f.lastUDP = b.sends
	}
	return f.lastUDP != b.sends
}
