package sock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"syscall"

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

// rawPath is the path of the kind Raw.
type rawPath struct {
	*base
	socket *packetSocket
	sender *packetSender
}

func (p *rawPath) open() error {
	if err := p.socket.open(); err != nil {
		return err
	}
	p.socket.deaf = !p.socket.trains // the socket would drop them
	p.trySet(p.socket.fd, unix.SOL_SOCKET, unix.SO_RXQ_OVFL, 1, "SO_RXQ_OVFL")
	p.requestTimestamps(p.socket.fd)
	p.trySet(p.socket.fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1, "PACKET_AUXDATA")
	return p.bind()
}

func (p *rawPath) bind() error {
	return p.socket.bind(packet.IPProtocol, packet.GroupFilter(p.plan.ifi.Index, p.plan.Group, p.status.info.Local))
}

func (p *rawPath) filterGroup(fd int) error {
	if p.socket.deaf {
		p.status.info.Filter = true
		return p.attachFilter(fd, packet.OwnFilter(p.status.info.Local))
	}
	return p.attachFilter(fd, packet.LocalFilter(p.status.info.Local))
}

func (p *rawPath) start(udp []source) []source {
	udp[0].read = func(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) { // the group's socket
		n, errno := p.kernel.recvmmsg(fd, msgs)
		p.sender.othersHere = p.sender.othersHere || n > 0
		return n, errno
	}
	return append([]source{p.socket.source()}, udp...)
}

func (p *rawPath) attach(s *sender) {
	// Of two sockets that join at the same time, at least one sees the other.
	p.sender = p.socket.attach(s)
	p.sender.othersHere = othersInGroup(p.plan.ifi.Name, p.plan.Group.Addr())
}

// lost leaves out the group's socket while its filter drops what the packet socket receives.
func (p *rawPath) lost(r *receiver, ask bool) (udp, packet uint64) {
	group := &r.sources[1]
	if ask && !p.socket.deaf {
		if r.askDrops(group); p.socket.checkArrivals(r) {
			group.filter, group.dropped = true, 0
			p.socket.complain(errors.Join(p.filterGroup(group.fd), p.bind()))
		}
	}
	if p.socket.deaf {
		return r.lost(r.sources[1:], ask), r.lost(r.sources[:1], ask)
	}
	return r.lost(r.sources[2:], ask), r.lost(r.sources[:1], ask)
}

func (p *rawPath) candidates(r *receiver) (sources, limit int) { return r.pollSources() }
func (p *rawPath) peek() (int, bool)                           { return 0, false }
func (p *rawPath) unreported(*receiver) int                    { return 0 }
func (p *rawPath) close()                                      { p.socket.close() }

// othersInGroup reports whether several sockets of this host have joined the group on
// an interface (/proc/net/igmp).
func othersInGroup(device string, group netip.Addr) bool {
	list, err := os.ReadFile("/proc/thread-self/net/igmp")
	if err != nil {
		return true // to be on the safe side
	}
	a := group.As4()
	number := fmt.Sprintf("%08X", binary.NativeEndian.Uint32(a[:]))
	here := false
	for line := range strings.Lines(string(list)) {
		words := strings.Fields(line)
		switch {
		case len(words) > 1 && line[0] != '\t': // "2  eth0 : 3 V3"
			here = strings.TrimSuffix(words[1], ":") == device
		case here && len(words) > 1 && words[0] == number:
			return words[1] != "1"
		}
	}
	return false
}
