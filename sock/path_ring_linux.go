package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/packet"
	"stampede/internal/kernel/poll"
)

// A Ring socket is a Raw one that also uses its packet socket for unicast, and receives
// without system calls:
//
//	arrival ──> packet socket ──> ring, which Receive reads
//	    └─────> IP ──> UDP socket, whose filter drops what is in the ring
//
// The packet socket is bound to all protocols, so it gets a frame before IP does. The UDP sockets
// receive what it cannot: datagrams from this host, from other interfaces, in fragments, and before
// Linux 6.2 all but the single datagrams of other packet sockets. A
// monitor tells when they have something.
//
// Send writes whole frames to the destinations for which the kernel's tables have an Ethernet
// address on the socket's interface. All others get UDP, which makes the kernel ask for the
// address. The monitor also tells when the tables change.
//
// A ring learns through io_submit that its UDP socket is readable. Checking at intervals would delay members on the same
// host, and many containers forbid io_uring.

// ringPath is the path of the kind Ring. Its source 0 is the ring, and source i+1 is descriptor i of the monitor.
type ringPath struct {
	*base
	socket         *packetSocket
	ring           *packet.Ring
	tables         *netif.Tables
	monitor        poll.Monitor // watches the UDP sockets, and then tables.Events
	frameCharge    int          // share of Info.ReceiveBufferBytes that one frame stands for
	udpSources     int
	unicast, group int    // descriptors of the UDP sockets; -1 = not open
	ttl            int    // time to live of unicast datagrams
	lostUDP        uint64 // packets that the kernel has dropped at the UDP sockets, without those that their filters dropped
}

// rearmAfter is the number of reads in a row that must find a UDP socket empty before it is
// monitored again. Monitoring costs two system calls for each arrival.
const rearmAfter = 16

func (p *ringPath) open() (err error) {
	s, i := p.socket, &p.status.info
	if err = s.open(); err != nil {
		return err
	}
	if p.ttl, err = p.kernel.getsockopt(p.unicast, unix.IPPROTO_IP, unix.IP_TTL); err != nil {
		return os.NewSyscallError("getsockopt IP_TTL", err)
	}
	if p.tables, err = netif.OpenTables(p.unicast); err != nil {
		return err
	}
	if err = errors.Join(p.set(s.fd, unix.SOL_PACKET, unix.PACKET_VERSION, unix.TPACKET_V2, "PACKET_VERSION"),
		p.set(s.fd, unix.SOL_PACKET, unix.PACKET_COPY_THRESH, 1, "PACKET_COPY_THRESH")); err != nil {
		return err
	}
	if p.ring, err = packet.MapRing(s.fd, s.bufferBytes, p.plan.DatagramBytes); err != nil {
		return err
	}
	p.requestTimestamps(s.fd)
	p.ring.Timestamps = p.plan.Timestamps
	bytes, frames := p.ring.Size()
	i.ReceiveBufferBytes = min(i.ReceiveBufferBytes, bytes)
	p.frameCharge = max(i.ReceiveBufferBytes/frames, packet.FrameBytes)
	return p.bind()
}

// bind also makes the UDP sockets drop what the ring receives.
func (p *ringPath) bind() error {
	index := p.plan.ifi.Index
	err := p.socket.bind(packet.AllProtocols, packet.RingFilter(index, p.plan.Group, p.status.info.Local, p.socket.trains))
	if err == nil && p.socket.deaf {
		err = p.attachFilter(p.unicast, packet.KeepAll)
	} else if err == nil {
		err = p.attachFilter(p.unicast, packet.BesideRingFilter(index, netip.AddrPort{}, p.socket.trains))
	}
	if err == nil && p.group >= 0 {
		err = p.filterGroup(p.group)
	}
	return err
}

func (p *ringPath) filterGroup(fd int) error {
	p.group, p.status.info.Filter = fd, true
	if p.socket.deaf {
		return p.attachFilter(fd, packet.OwnFilter(p.status.info.Local))
	}
	return p.attachFilter(fd, packet.BesideRingFilter(p.plan.ifi.Index, p.status.info.Local, p.socket.trains))
}

func (p *ringPath) start(udp []source) []source {
	if err := p.monitor.Start(append(descriptors(udp), p.tables.Events())); err != nil {
		if errors.Is(err, unix.EAGAIN) {
			err = fmt.Errorf("%w: raise fs.aio-max-nr", err)
		}
		p.status.degrade("polling the ring without system calls", err)
	}
	p.udpSources = len(udp)
	c := &p.status.info.Charge
	c.Small, c.Datagram = max(c.Small, p.frameCharge), max(c.Datagram, p.frameCharge)
	for i := range udp {
		udp[i].read = p.monitoredRead(i)
	}
	ring, recvmmsg := p.socket.source(), p.kernel.recvmmsg
	ring.read = func(_ int, msgs []unix.Mmsghdr) (int, syscall.Errno) { return p.ring.Receive(msgs, recvmmsg) }
	return append([]source{ring}, udp...)
}

// monitoredRead returns source.read for descriptor i of the monitor. It arms the monitor again once the socket is quiet.
func (p *ringPath) monitoredRead(i int) func(int, []unix.Mmsghdr) (int, syscall.Errno) {
	empty := 0
	return func(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
		n, errno := p.kernel.recvmmsg(fd, msgs)
		if empty++; n > 0 {
			empty = 0
		} else if empty >= rearmAfter {
			empty = 0
			p.monitor.Arm(i)
		}
		return n, errno
	}
}

func (p *ringPath) attach(s *sender) {
	s.udp.destinations.tables = p.tables
	frames := p.socket.attach(s)
	frames.tables, frames.updateTables, frames.ttl = p.tables, p.updateTables, p.ttl
	frames.othersHere = true // NoLoopback decides
}

// updateTables makes a system call only if the kernel's tables have changed.
func (p *ringPath) updateTables() {
	if events := p.udpSources; p.monitor.Collect()&(1<<events) == 0 {
		p.tables.Update()
		p.monitor.Arm(events)
	}
}

// candidates sets no limit: the ring shows without a system call whether more has arrived.
func (p *ringPath) candidates(r *receiver) (sources, limit int) {
	if r.ready&1 != 0 && !p.ring.Waiting() {
		// The interface was down. The socket stays readable until this error is read.
		p.kernel.getsockopt(p.socket.fd, unix.SOL_SOCKET, unix.SO_ERROR)
	}
	return r.ready | p.busy(p.monitor.Collect()), MaxRingSlots
}

// busy returns the sources that may have packets, given the idle descriptors of the monitor.
func (p *ringPath) busy(idle int) int {
	return number(p.ring.Waiting()) | ((1<<p.udpSources-1)&^idle)<<1
}

// peek has a complete result if no UDP socket is in doubt.
func (p *ringPath) peek() (ready int, complete bool) {
	ready = p.busy(p.monitor.Idle())
	return ready, ready <= 1
}

// unreported asks the kernel, because the monitor can be late: if a lock is busy, the kernel leaves the
// completion to a worker thread. A sleep would then miss the only event for that packet.
func (p *ringPath) unreported(r *receiver) int {
	if _, errno := p.kernel.poll(r.fds, 0); errno != 0 {
		return 0
	}
	return poll.Readable(r.fds)
}

// lost subtracts what the filters of the UDP sockets drop: the socket's own packets, and each one that the packet
// socket has matched. The packet socket is asked last, so that a packet on its way is not taken for lost.
func (p *ringPath) lost(r *receiver, ask bool) (udp, packet uint64) {
	if ask {
		for i := 1; i < len(r.sources); i++ {
			r.askDrops(&r.sources[i])
			udp += r.sources[i].dropped
		}
		p.ring.CountDrops()
		p.lostUDP = max(p.lostUDP, udp-min(udp, p.ring.Matched+p.status.stats.OwnFiltered))
		if p.socket.checkArrivals(r) {
			p.socket.complain(p.bind())
		}
	}
	return p.lostUDP, p.ring.Dropped
}

func (p *ringPath) close() {
	p.monitor.Stop()
	if p.tables != nil {
		p.tables.Close()
	}
	if p.ring != nil {
		p.ring.Unmap()
	}
	p.socket.close()
}
