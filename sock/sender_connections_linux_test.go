package sock

import (
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
)

// spinOnce receives as a caller that spins.
func spinOnce(t *testing.T, s *Socket) {
	t.Helper()
	r := s.impl.(*nativeSocket).receiver
	r.misses, r.lastSpin = spinMisses, time.Since(r.opened)+time.Hour
	quiet(t, s)
}

// backlogged is a kernel whose send buffers seem to have a backlog.
type backlogged struct {
	faulty
	bytes uint32
}

func (k *backlogged) memInfo(fd int) (memInfo, error) {
	m, err := k.faulty.memInfo(fd)
	m[unix.SK_MEMINFO_WMEM_ALLOC] += k.bytes
	return m, err
}

// connectedRig is a socket that has spun, and its peers.
type connectedRig struct {
	*Socket
	kernel    backlogged
	peers     []*Socket
	connected int           // packets of the last send that had no address
	refusal   syscall.Errno // error for such packets
}

func newConnectedRig(t *testing.T, c Config, peers int) *connectedRig {
	r := new(connectedRig)
	for range peers {
		r.peers = append(r.peers, mustOpen(t, Config{Bind: c.Bind}))
		c.Peers = append(c.Peers, r.peers[len(r.peers)-1].Local())
	}
	p, err := newPlan(c)
	must(t, err)
	r.Socket, err = openNativeOn(&r.kernel, p)
	must(t, err)
	t.Cleanup(func() { r.Close() })
	r.kernel.onSend = func(msgs []unix.Mmsghdr) (int, syscall.Errno) {
		if msgs[0].Hdr.Name != nil {
			return 0, 0
		}
		r.connected++
		return 0, r.refusal
	}
	spinOnce(t, r.Socket)
	return r
}

// send sends so many datagrams, checks that all peers get them from the socket's address, and reports whether a
// connection was tried.
func (r *connectedRig) send(t *testing.T, count int) bool {
	t.Helper()
	r.connected = 0
	before, datagrams := r.Stats().SentDatagrams, run(count, 100, 0)
	mustSend(t, r.Socket, batchOf(everyone, datagrams...))
	for _, p := range r.peers {
		same(t, collect(t, p, count), r.Local(), datagrams)
		quiet(t, p)
	}
	if n := r.Stats().SentDatagrams - before; n != uint64(count*len(r.peers)) {
		t.Errorf("%d datagrams were counted for %d to each of %d peers", n, count, len(r.peers))
	}
	return r.connected > 0
}

// resumes reports whether the connections are used within two pauses.
func (r *connectedRig) resumes(t *testing.T) bool {
	for range 2 * pauseBatches {
		if r.send(t, 1) {
			return true
		}
	}
	return false
}

var loopback4 = netip.MustParseAddrPort("127.0.0.1:0")

func TestConnectionsSendFromTheUsualAddressAndTakeNoArrivals(t *testing.T) {
	for _, home := range []netip.AddrPort{loopback4, home6} {
		t.Run(home.Addr().String(), func(t *testing.T) {
			probe, err := Open(Config{Bind: home})
			if err != nil {
				t.Skipf("this host lacks the address: %v", err)
			}
			probe.Close()
			files := openFiles(t)
			r := newConnectedRig(t, Config{Bind: home, FlowControlled: true}, maxConnections)
			if r.send(t, 1); r.connected != len(r.peers) {
				t.Errorf("%d of %d peers have a connection", r.connected, len(r.peers))
			}
			for _, p := range r.peers {
				answer := run(1, 50, 0)
				mustSend(t, p, batchOf(r.Local(), answer...))
				same(t, collect(t, r.Socket, 1), p.Local(), answer)
			}

			left := r.peers[0]
			r.peers = r.peers[1:]
			r.SetPeers([]netip.AddrPort{r.peers[0].Local()})
			spinOnce(t, r.Socket)
			if r.send(t, 1); r.connected != len(r.peers) {
				t.Errorf("%d of %d remaining peers have a connection", r.connected, len(r.peers))
			}
			quiet(t, left)

			for _, s := range append(r.peers, left, r.Socket) {
				s.Close()
			}
			if more := openFiles(t) - files; more > 0 {
				t.Errorf("%d descriptors are left", more)
			}
		})
	}
}

func TestSomeSocketsHaveNoConnections(t *testing.T) {
	// The route to a loopback address prefers 127.0.0.1, and a peer would take that for another host.
	second := netip.MustParseAddrPort("127.0.0.2:0")
	for name, r := range map[string]*connectedRig{
		"no flow control":   newConnectedRig(t, Config{Bind: loopback4}, 1),
		"many peers":        newConnectedRig(t, Config{Bind: loopback4, FlowControlled: true}, maxConnections+1),
		"a further address": newConnectedRig(t, Config{Bind: second, FlowControlled: true}, 1),
	} {
		if r.resumes(t) {
			t.Errorf("%s: a connection was used", name)
		}
	}
}

func TestConnectionsDoNotOvertakeABacklog(t *testing.T) {
	r := newConnectedRig(t, Config{Bind: loopback4, FlowControlled: true}, 2)
	r.kernel.bytes = batch.MaxTrainBytes
	if r.resumes(t) {
		t.Error("the first use overtakes a backlog")
	}
	r.kernel.bytes = 0
	if !r.resumes(t) {
		t.Fatal("the connections are not used")
	}
	r.kernel.bytes = batch.MaxTrainBytes
	if r.send(t, 10) || r.resumes(t) {
		t.Error("a connection was used for a train, or behind one")
	}
	r.kernel.bytes = 0
	if !r.resumes(t) {
		t.Error("the pause does not end")
	}
}

func TestWhatAConnectionRefusesTakesTheUsualWay(t *testing.T) {
	r := newConnectedRig(t, Config{Bind: loopback4, FlowControlled: true}, 2)
	r.refusal = unix.ENETUNREACH
	if r.send(t, 1); r.connected != 1 || r.send(t, 1) {
		t.Error("the connections were not tried just once")
	}
	r.refusal = 0
	if !r.resumes(t) {
		t.Error("the pause does not end")
	}
}

// A backlog in a connection would be overtaken by the next train. Here it comes from a host that does not answer ARP.
func TestConnectionsLeaveABacklogToTheUsualSocket(t *testing.T) {
	testenv.NotShort(t)
	host := &newLab(t, 1).Hosts[0]
	mustIP(t, host, "address add 10.7.0.1/24 dev eth0")
	s := openAt(t, host, Config{
		Bind: netip.MustParseAddrPort("10.7.0.1:0"), Peers: []netip.AddrPort{netip.MustParseAddrPort("10.7.0.2:9")}, FlowControlled: true,
	})
	spinOnce(t, s)
	const count, bytes = 40, 1000 // The kernel keeps more than that for a neighbour.
	for range count {
		mustSend(t, s, batchOf(everyone, run(1, bytes, 0)...))
	}
	udp := s.impl.(*nativeSocket).sender.udp
	if len(udp.connections.all) != 1 {
		t.Fatal("there is no connection")
	}
	m, err := system{}.memInfo(udp.connections.all[0].fd)
	must(t, err)
	if queued := m[unix.SK_MEMINFO_WMEM_ALLOC]; queued == 0 || queued > 2*nearlyEmpty {
		t.Errorf("the connection has queued %d bytes", queued)
	}
	if sent := s.Stats().SentDatagrams; sent != count {
		t.Errorf("%d of %d datagrams were sent", sent, count)
	}
}
