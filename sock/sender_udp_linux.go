package sock

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

// segmentControl is the control message that makes a packet a train:
//
//	0                    8          12         16          18
//	|length (u64 or u32) |SOL_UDP   |SEGMENT   |u16 bytes  |
type segmentControl struct {
	header       unix.Cmsghdr
	segmentBytes uint16
	_            [6]byte // padding that makes the control message CMSG_SPACE(2) bytes long on 32-bit and 64-bit systems
}

func (s *sender) setPeers(peers []netip.AddrPort) {
	s.peers, s.peerNames = peers, make([]address, len(peers))
	for i, to := range peers {
		s.peerNames[i].set(to, s.plan.v6, s.zones)
	}
}

// name returns the address for o, or nil if this socket cannot send to it.
func (s *sender) name(o outgoing) *address {
	switch o.peer {
	case toGroup:
		return &s.group
	case toAddress:
		if a := &s.names[s.n]; a.set(o.train.To, s.plan.v6, s.zones) {
			return a
		}
		return nil
	}
	return &s.peerNames[o.peer]
}

// setLoopback sets whether the kernel copies the multicast datagrams of s for this host.
func (s *sender) setLoopback(on bool) {
	level, option := unix.IPPROTO_IP, unix.IP_MULTICAST_LOOP
	if s.plan.v6 {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_LOOP
	}
	if on != s.loopback && s.kernel.setsockopt(s.fd, level, option, number(on)) == nil {
		s.loopback = on
	}
}

// nextRun returns the socket for packet first, and the end of the packets that follow it on
// the same socket.
func (s *sender) nextRun(first int) (fd, end int) {
	if s.outlets == nil || s.outlets.side < 0 {
		return s.fd, s.n
	}
	aside := s.pending[first].unresolved()
	for end = first + 1; end < s.n && s.pending[end].unresolved() == aside; {
		end++
	}
	if aside {
		return s.outlets.side, end
	}
	return s.fd, end
}

// replaceIfClogged replaces the socket fd with an empty one if datagrams for absent hosts may occupy its buffer: the
// side socket always, and s.fd if there is a new unresolved destination. It reports whether it has done so.
func (s *sender) replaceIfClogged(fd int) bool {
	o := s.outlets
	if o == nil || fd == s.fd && (s.waitLeft <= 0 || !s.destinations.markUnresolved()) {
		return false
	}
	var err error
	if fd != s.fd || o.side < 0 {
		o.side, err = o.replace(o.side, s.fd)
	}
	if fd == s.fd && err == nil {
		s.fd, err = o.replace(s.fd, s.fd)
	}
	if err != nil {
		s.destinations.degrade(err)
	}
	return err == nil
}

// inspect looks for absent hosts at intervals, before they fill the send buffer.
func (s *sender) inspect() {
	ds, sent := s.destinations, s.status.stats.SentBytes
	if ds == nil || sent-ds.inspected < inspectInterval {
		return
	}
	ds.inspected = sent
	if m, err := s.kernel.memInfo(s.fd); err == nil && m[unix.SK_MEMINFO_WMEM_ALLOC] >= maxQueued/2 && len(ds.known) > 0 {
		s.replaceIfClogged(s.fd)
	}
}

// isolateAbsent makes s keep absent hosts from filling its send buffer. Its socket must
// have been bound after reservePort.
func (s *sender) isolateAbsent() {
	s.destinations = &destinations{fd: s.fd, status: s.status, zones: s.zones, known: map[netip.AddrPort]*destination{}}
	s.outlets = &outlets{plan: s.plan, status: s.status, zones: s.zones, first: s.fd, side: -1}
}

// close releases what isolateAbsent has added.
func (s *sender) close() {
	s.outlets.close(s.fd)
	s.outlets.close(s.outlets.side)
	if t := s.destinations.tables; t != nil {
		t.Close()
	}
}
