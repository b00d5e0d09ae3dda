package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/packet"
	"stampede/internal/kernel/poll"
)

// A Ring socket is a Raw one that also uses its packet socket for unicast, and receives
// without system calls:
//
//	arrival ──> packet socket ──> frames, which Receive reads
//	    └─────> IP ──> UDP socket, whose filter drops what is in the frames
//
// The packet socket is bound to all protocols, so it gets a frame before IP does. The UDP sockets
// receive what it cannot: datagrams from this host, from other interfaces, and in fragments. A
// monitor tells when they have something.
//
// Send writes whole frames to the destinations for which the kernel's tables have an Ethernet
// address on the socket's interface. All others get UDP, which makes the kernel ask for the
// address. The monitor also tells when the tables change.

// bypass is the state that a Ring socket needs beyond that of a Raw socket.
type bypass struct {
	frames  *packet.Ring
	tables  *netif.Tables
	monitor poll.Monitor // tells without a system call whether the UDP sockets, or the netlink socket for route changes, are readable

	monitored int    // number of descriptors of monitor
	lostUDP   uint64 // packets that the kernel has dropped at the UDP sockets beside the ring, without those that their filters dropped

	ttl          int // IP time to live for the unicast frames that the socket builds itself
	mac          [6]byte
	routeVersion uint64 // value of Tables.RouteVersion when the interface's MAC address and MTU were last read
	sends        uint64 // number of Send calls so far, which identifies the current one
}

// rearmAfter is the number of reads in a row that must find a UDP socket empty before it is
// monitored again. Monitoring costs two system calls for each arrival.
const rearmAfter = 16

// openBypass prepares the packet socket of a Ring socket before it is bound.
func (s *nativeSocket) openBypass(bufferBytes int) (err error) {
	b := new(bypass)
	s.bypass = b
	if b.ttl, err = s.kernel.getsockopt(s.unicast, unix.IPPROTO_IP, unix.IP_TTL); err != nil {
		return os.NewSyscallError("getsockopt IP_TTL", err)
	}
	if b.tables, err = netif.OpenTables(s.unicast); err != nil {
		return err
	}
	if err = s.set(s.packet, unix.SOL_PACKET, unix.PACKET_VERSION, unix.TPACKET_V2, "PACKET_VERSION"); err != nil {
		return err
	}
	if err = s.set(s.packet, unix.SOL_PACKET, unix.PACKET_COPY_THRESH, 1, "PACKET_COPY_THRESH"); err != nil {
		return err
	}
	b.frames, err = packet.MapRing(s.packet, bufferBytes)
	return err
}

// startBypass connects the parts of a Ring socket.
func (s *nativeSocket) startBypass(fds []int) {
	b := s.bypass
	s.sender.destinations.tables = b.tables
	s.receiver.bypass, b.monitored = b, len(fds)
	if err := b.monitor.Start(append(fds[1:len(fds):len(fds)], b.tables.Events())); err != nil {
		if errors.Is(err, unix.EAGAIN) {
			err = fmt.Errorf("%w: raise fs.aio-max-nr", err)
		}
		s.status.degrade("polling the ring without system calls", err)
	}
}

// close releases what b has.
func (b *bypass) close() {
	b.monitor.Stop()
	if b.tables != nil {
		b.tables.Close()
	}
	if b.frames != nil {
		b.frames.Unmap()
	}
}

// filterUDP makes the UDP sockets drop what the ring receives.
func (s *nativeSocket) filterUDP() error {
	err := s.kernel.attachFilter(s.unicast, packet.BesideRingFilter(s.plan.ifi.Index, netip.AddrPort{}))
	if err == nil && s.group >= 0 {
		err = s.kernel.attachFilter(s.group, packet.BesideRingFilter(s.plan.ifi.Index, s.status.info.Local))
	}
	return os.NewSyscallError("setsockopt SO_ATTACH_FILTER", err)
}

// candidates returns the sources that may have packets, given the idle descriptors of the monitor.
// Source 0 is the ring, and source i+1 is descriptor i of the monitor.
func (b *bypass) candidates(idle int) int {
	others := 1<<(b.monitored-1) - 1
	return number(b.frames.Waiting()) | (others&^idle)<<1
}

// peek implements Waiter.Peek. The result is complete if no UDP socket is in doubt.
func (b *bypass) peek() (ready int, complete bool) {
	ready = b.candidates(b.monitor.Idle())
	return ready, ready <= 1
}

// pollUnreported reports whether a Ring socket has a readable source after a receive has found
// nothing, and makes the next receive read it. The monitor can be late: if a lock is busy, the kernel
// leaves the completion to a worker thread. A sleep would then miss the only event for that packet.
func (r *receiver) pollUnreported() bool {
	if r.bypass == nil {
		return false
	}
	if _, errno := r.kernel.poll(r.fds, 0); errno == 0 {
		r.ready = poll.Readable(r.fds)
	}
	return r.ready != 0
}

// noteRead records how many packets a read of source i has found, and monitors a UDP socket again
// once it is quiet.
func (b *bypass) noteRead(i int, src *source, packets int) {
	if src.emptyReads++; packets > 0 {
		src.emptyReads = 0
	} else if i > 0 && src.emptyReads >= rearmAfter {
		src.emptyReads = 0
		b.monitor.Arm(i - 1)
	}
}

// askRingDrops is askDrops for a Ring socket. The filters of its UDP sockets drop the socket's own
// packets, and each one that the packet socket has matched. The packet socket is asked last, so that
// a packet on its way is not taken for lost.
func (r *receiver) askRingDrops() {
	ring, dropped := &r.sources[0], uint64(0)
	for i := 1; i < len(r.sources); i++ {
		src := &r.sources[i]
		if m, err := r.kernel.memInfo(src.fd); err == nil {
			src.updateDrops(m[memDrops])
		}
		dropped += src.dropped
	}
	ring.frames.CountDrops()
	r.bypass.lostUDP = max(r.bypass.lostUDP, dropped-min(dropped, ring.frames.Matched+r.status.stats.OwnFiltered))
}
