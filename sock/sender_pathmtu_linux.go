package sock

import (
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
)

// A router drops a datagram that exceeds the MTU of its next link, and says so by ICMP. The kernel notes that MTU, but
// tells only sockets with IP_RECVERR, which would let every ICMP error wake the loop and fill the receive buffer. So
// the sender notes the sizes that it sends, and checkPaths compares them with what the kernel has noted.

// The time between two checks grows with the number of paths, so that checking takes about 0.1 % of a core.
const (
	pathCheckInterval = 100 * time.Millisecond
	intervalPerPath   = 10 * time.Millisecond
)

// sentSizes has the sizes of the datagrams to one destination.
type sentSizes struct {
	longest     int // bytes of the longest datagram that was sent since the last check
	earlier     int // value of longest at the last check; it is checked twice, because ICMP may arrive late
	reportedMTU int // path MTU in the last Degradation, while it lasts; otherwise 0
}

// noteSize records that a datagram is sent to d, which may be nil.
func (ds *destinations) noteSize(d *destination, bytes int) {
	if bytes > MinDatagram && d != nil {
		d.sizes.longest, ds.uncheckedPaths = max(d.sizes.longest, bytes), true
	}
}

// checkPaths reports each destination whose path is too narrow for what was sent to it lately.
func (ds *destinations) checkPaths() {
	if !ds.uncheckedPaths || ds.plan.loopback || time.Now().Before(ds.nextPathCheck) {
		return
	}
	ds.uncheckedPaths, ds.nextPathCheck = false, time.Now().Add(pathCheckInterval)
	for _, d := range ds.known {
		s := &d.sizes
		sent := max(s.longest, s.earlier)
		if sent == 0 || d.address.Addr().Is6() != ds.plan.v6 {
			continue
		}
		s.earlier, s.longest = s.longest, 0
		ds.uncheckedPaths, ds.nextPathCheck = true, ds.nextPathCheck.Add(intervalPerPath)
		mtu, err := ds.pathMTU(ds.fd, d.address)
		switch fits := mtu - ds.plan.headerBytes(); {
		case err != nil || mtu >= ds.plan.ifi.MTU: // Send counts what has no route, or exceeds the interface's MTU
			s.reportedMTU = 0
		case sent > fits && mtu != s.reportedMTU:
			s.reportedMTU = mtu
			ds.status.degrade("path mtu", &netif.NarrowPathError{To: d.address, MTU: mtu, SentBytes: sent, MaxBytes: fits})
		}
	}
}

// pathMTU returns the MTU that the kernel knows for the path to one address, in the network namespace of the
// descriptor beside. It sends nothing.
func (b *base) pathMTU(beside int, to netip.AddrPort) (int, error) {
	fd, err := b.lookUpRoute(beside, b.plan.ifAddr, to)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	if b.plan.v6 {
		return b.kernel.getsockopt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU)
	}
	return b.kernel.getsockopt(fd, unix.IPPROTO_IP, unix.IP_MTU)
}
