package sock

import (
	"errors"
	"net/netip"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

// Linux looks up the route for each datagram, unless its socket is connected. That is a twentieth of a round trip between
// programs that spin, so these get a connected socket for each peer, which sends their single datagrams.
//
// Such a socket must have the port of the usual one, but must not take its arrivals, as it would with the same address.
// So it is bound to a multicast address that nobody uses. Linux then sends from the address that the route prefers, and a
// peer gets a connection only if that is the usual socket's. The group gets no connection, because IPv4 looks up a multicast
// route even for a connected socket.
//
// Datagrams of different sockets can overtake each other, because fq_codel and the NIC may put them into different queues.
// So a connection has a send buffer that is too small for a backlog. And all connections pause after a send on one has
// failed, or after a batch that is not light. The pause ends when the usual socket's send buffer is nearly empty.

const (
	// maxConnections is the most peers for which a call for each is no slower than one sendmmsg for all.
	maxConnections = 2
	// maxLightTrains is the most datagrams that a light batch may have: enough for one message and the protocol's own datagrams.
	// Only light batches use the connections.
	maxLightTrains = 3
	// During a pause, the usual socket is checked for a backlog once in pauseBatches light batches, because each check is a
	// system call.
	pauseBatches = 16
	// nearlyEmpty is how much of a send buffer may be in use without a backlog, because a NIC frees what it has sent only later.
	nearlyEmpty = 16 * packetCharge
)

// unusedGroup returns a multicast address that is reserved (RFC 5771, RFC 4291), and needs no zone.
func unusedGroup(v6 bool) netip.Addr {
	if v6 {
		return netip.MustParseAddr("ff05::")
	}
	return netip.MustParseAddr("224.0.0.0")
}

// connections are the connected sockets of a udpSender.
type connections struct {
	*base
	usual  *udpSender
	all    []connection
	opened bool // whether open was called since close
	pause  int  // number of light batches that must take the usual way before the next look at the usual socket
	msgs   [1]unix.Mmsghdr
	iov    unix.Iovec
}

type connection struct {
	to netip.AddrPort
	fd int
}

// open opens a connected socket for each peer. Further calls do nothing until close. A peer for which this fails is
// reached through the usual socket, so open returns no error.
//
// A socket without flow control gets no connections. It avoids drops by fitting its send buffer to the speed of the link,
// and fitBuffer does that only for the usual socket.
func (c *connections) open() {
	if c.opened {
		return
	}
	c.opened = true
	c.pause = 1 // The first light batch must check the usual socket for a backlog.
	peers := c.usual.peers
	if c.plan.isPaced() || c.status.info.Kind != Native || len(peers) > maxConnections {
		return
	}
	if steerToFirst(c.usual.outlets.first) != nil {
		return // This is an emulation of Linux, which might send from the multicast address.
	}
	for _, to := range peers {
		if fd, err := c.connect(to); err == nil {
			c.all = append(c.all, connection{to, fd})
		}
	}
}

// connect returns a socket that sends to one peer from the address and the port of the usual one.
func (c *connections) connect(to netip.AddrPort) (int, error) {
	s, v6, local := c.usual, c.plan.v6, c.status.info.Local
	if from, err := c.preferredSource(to); err != nil || from != local.Addr() {
		return -1, errors.New("the route prefers another source")
	}
	fd, err := s.outlets.newSocket(s.fd)
	if err != nil {
		return -1, err
	}
	err = errors.Join(
		c.set(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1, "SO_REUSEADDR"),
		c.set(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, nearlyEmpty/2, "SO_SNDBUF"), // The kernel doubles it.
		bind(fd, netip.AddrPortFrom(unusedGroup(v6), local.Port()), v6, &c.zones),
		unix.Connect(fd, sockaddr(to, v6, &c.zones)))
	if err != nil {
		unix.Close(fd)
	}
	return fd, err
}

// preferredSource returns the source address that the kernel chooses for the route to a peer.
func (c *connections) preferredSource(to netip.AddrPort) (netip.Addr, error) {
	fd, err := c.lookUpRoute(c.usual.fd, netip.Addr{}, to)
	if err != nil {
		return netip.Addr{}, err
	}
	defer unix.Close(fd)
	from, err := localAddress(fd, &c.zones)
	return from.Addr(), err
}

// begin starts, continues or ends a pause, before the batch b is sent.
func (c *connections) begin(b *batch.SendBatch) {
	switch {
	case len(c.all) == 0:
	case !isLight(b):
		c.pause = pauseBatches
	case c.pause == 1 && c.wouldOvertake():
		c.pause = pauseBatches
	case c.pause > 0:
		c.pause--
	}
}

// isLight reports whether b has only a few single datagrams, each in one piece.
func isLight(b *batch.SendBatch) bool {
	for i := range b.Trains {
		if t := &b.Trains[i]; i == maxLightTrains || t.Count != 1 || len(b.Iov(t)) != 1 {
			return false
		}
	}
	return true
}

// wouldOvertake reports whether the usual socket has a backlog.
func (c *connections) wouldOvertake() bool {
	m, err := c.kernel.memInfo(c.usual.fd)
	return err != nil || m[unix.SK_MEMINFO_WMEM_ALLOC] > nearlyEmpty
}

// send sends the train t of b by the connection to a peer, and reports whether it has. Otherwise nothing was sent, and the
// usual way takes the train, and handles any error.
func (c *connections) send(b *batch.SendBatch, t *batch.Train, to netip.AddrPort) bool {
	i := slices.IndexFunc(c.all, func(k connection) bool { return k.to == to })
	if i < 0 || c.pause > 0 {
		return false
	}
	c.iov.Base = unsafe.SliceData(b.Iov(t)[0])
	c.iov.SetLen(t.Bytes)
	c.msgs[0].Hdr.Iov = &c.iov
	c.msgs[0].Hdr.SetIovlen(1)
	_, errno := c.kernel.sendmmsg(c.all[i].fd, c.msgs[:])
	c.iov.Base = nil
	if errno != 0 {
		c.pause = pauseBatches
		return false
	}
	c.countSingle(t.Bytes)
	return true
}

// close closes the connections. The kernel still sends what it keeps for them.
func (c *connections) close() {
	for _, k := range c.all {
		unix.Close(k.fd)
	}
	c.all = nil
	c.opened = false
}
