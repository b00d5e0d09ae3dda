package sock

import (
	"bytes"
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// Package net binds the socket of a group to the unspecified address. That socket therefore also gets unicast to its port
// from every network, and other groups of this host. So its reader checks where each datagram was sent.

// requestDestinations makes the kernel tell the destination of each datagram of the group's socket.
func (s *portableSocket) requestDestinations() error {
	if s.plan.v6 {
		return ipv6.NewPacketConn(s.group).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	}
	return ipv4.NewPacketConn(s.group).SetControlMessage(ipv4.FlagDst, true)
}

// groupReader reads the datagrams that are sent to the group of a portable socket.
type groupReader struct {
	*portableSocket
	address net.IP
	control []byte // receives control messages

	// Parsing allocates, and nearly all control messages are the same. So the last one is kept with its result.
	parsed    []byte
	isToGroup bool
	ifIndex   int // only with IPv6
}

func (s *portableSocket) newGroupReader() *groupReader {
	return &groupReader{portableSocket: s, address: s.plan.Group.Addr().AsSlice(), control: make([]byte, 128)}
}

// read reads the next datagram that is for the group. If the system tells no destinations, it takes any.
func (r *groupReader) read(b []byte) (int, netip.AddrPort, error) {
	for {
		n, controlBytes, _, from, err := r.group.ReadMsgUDPAddrPort(b, r.control)
		if err != nil || controlBytes <= 0 || r.accepts(r.control[:controlBytes]) {
			return n, from, err
		}
	}
}

// accepts reports whether a datagram with this control message was sent to the group on the socket's interface.
func (r *groupReader) accepts(control []byte) bool {
	if !bytes.Equal(control, r.parsed) {
		r.parse(control)
	}
	joinedAt := int(r.joinedAt.Load())
	return r.isToGroup && (joinedAt == 0 || joinedAt == r.ifIndex)
}

func (r *groupReader) parse(control []byte) {
	r.parsed = append(r.parsed[:0], control...)
	if r.plan.v6 {
		var m ipv6.ControlMessage
		r.isToGroup = m.Parse(control) == nil && r.address.Equal(m.Dst)
		r.ifIndex = m.IfIndex
		return
	}
	var m ipv4.ControlMessage
	r.isToGroup = m.Parse(control) == nil && r.address.Equal(m.Dst)
}
