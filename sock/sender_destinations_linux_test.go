package sock

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// usersBuffer is the largest send buffer of an unprivileged process on most kernels.
const usersBuffer = 212992

// absentPeers gives a host a network with nobody else in it, and returns n addresses there.
func absentPeers(t *testing.T, h *lab.Host, v6 bool, n int) (peers []netip.AddrPort) {
	a, network := netip.MustParseAddr("10.78.0.1"), "10.78.0.0/16"
	if v6 {
		a, network = netip.MustParseAddr("fd78::1"), "fd78::/64"
	}
	mustIP(t, h, "route add "+network+" dev "+lab.Interface)
	for range n {
		peers, a = append(peers, netip.AddrPortFrom(a, 5501)), a.Next()
	}
	return peers
}

// lengthenPauses gives the kernel seconds instead of SendPatience to tell s which hosts are absent, as a slow or busy
// machine needs. That works because the sender subtracts sendPause from its patience, however long a pause lasts.
func lengthenPauses(s *Socket) {
	k := new(faulty)
	k.onPoll = func(fds []unix.PollFd, d time.Duration) (int, syscall.Errno, bool) {
		if d == sendPause {
			d = 20 * time.Millisecond
		}
		ready, errno := k.system.poll(fds, d)
		return ready, errno, true
	}
	switch impl := s.impl.(type) {
	case *nativeSocket:
		impl.sender.udp.kernel = k
	case *portableSocket:
		impl.rescue.sender.udp.kernel = k
		impl.patience = 2 * time.Second // the kernel keeps datagrams for absent hosts longer, so a wait for those still counts
	}
}

// flood sends rounds of datagrams to everyone. Each receiver must get them all, in order, and
// the sender must never wait.
func flood(t *testing.T, from *Socket, rounds int, datagrams []*batch.Datagram, to ...*Socket) {
	t.Helper()
	lengthenPauses(from)
	for range rounds {
		mustSend(t, from, batchOf(everyone, datagrams...))
		if st := from.Stats(); st.SendWaits+st.DroppedFull > 0 {
			t.Fatalf("the sender has waited %d times, and dropped %d datagrams", st.SendWaits, st.DroppedFull)
		}
		for _, s := range to {
			same(t, collect(t, s, len(datagrams)), from.Local(), datagrams)
		}
	}
}

// Live peers get everything without a wait, whether they come before or after hundreds of
// absent ones. Nothing that they send back is lost, and the port stays exclusive.
func TestAbsentPeers(t *testing.T) {
	testenv.NotShort(t)
	for _, c := range []struct {
		name      string
		kind      Kind
		v6        bool
		absent    int
		datagrams []*batch.Datagram
	}{
		{"small datagrams", Native, false, 45, run(1, 100, 0)},
		{"trains", Native, false, 500, run(10, 1400, 0)},
		{"portable", Portable, false, 45, run(10, 1400, 0)},
		{"ring", Ring, false, 45, run(10, 1400, 0)},
		{"IPv6", Native, true, 45, run(44, 1400, 0)},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, 3)
			at := func(i int) netip.AddrPort {
				if !c.v6 {
					return netip.AddrPortFrom(l.Hosts[i].IPv4, 5501)
				}
				if !l.Hosts[i].IPv6.IsValid() {
					testenv.Skip(t, "the kernel has no IPv6")
				}
				return netip.AddrPortFrom(l.Hosts[i].IPv6, 5501)
			}
			first, last := openAt(t, &l.Hosts[1], Config{Bind: at(1)}), openAt(t, &l.Hosts[2], Config{Bind: at(2)})
			peers := append([]netip.AddrPort{at(1)}, absentPeers(t, &l.Hosts[0], c.v6, c.absent)...)
			mustIP(t, &l.Hosts[0], "route add unreachable "+peers[1].Addr().String(), "route add blackhole "+peers[2].Addr().String())
			peers = append(peers, netip.AddrPortFrom(at(1).Addr(), 9), at(2)) // a closed port answers with ICMP
			conf := Config{Kind: c.kind, Bind: at(0), Peers: peers, SendBufferBytes: usersBuffer}
			s := openAt(t, &l.Hosts[0], conf)
			flood(t, s, 400_000/(len(c.datagrams)*len(c.datagrams[0].Bytes)+packetCharge), c.datagrams, first, last)

			before := s.Stats().DroppedUnreachable
			flood(t, s, 20, c.datagrams, first, last)
			if n := s.Stats().DroppedUnreachable - before; n <= uint64(2*20*len(c.datagrams)) {
				t.Errorf("%d datagrams were dropped: only those without a route", n)
			}
			for range 8 { // the kernel would spread these ports over the sockets of a group
				other := openAt(t, &l.Hosts[1], Config{Bind: netip.AddrPortFrom(at(1).Addr(), 0)})
				mustSend(t, other, batchOf(s.Local(), c.datagrams...))
				same(t, collect(t, s, len(c.datagrams)), other.Local(), c.datagrams)
			}
			l.Hosts[0].Enter(func() {
				if _, err := Open(conf); !errors.Is(err, syscall.EADDRINUSE) {
					t.Errorf("a second socket on the port: %v", err)
				}
				s.Close()
				conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at(0)))
				if err != nil {
					t.Fatalf("after Close: %v", err)
				}
				conn.Close()
			})
		})
	}
}

// A socket for which reservePort has failed gets no further sockets, which would take its arrivals.
func TestNoOutletWithoutReservedPort(t *testing.T) {
	fd, err := newUDP(false)
	must(t, err)
	defer syscall.Close(fd)
	o := &outlets{base: &base{plan: new(plan), status: new(status)}, first: fd, side: -1}
	must(t, bind(fd, home4, false, &o.zones))
	o.status.info.Local, err = localAddress(fd, &o.zones)
	must(t, err)
	if other, err := o.replace(-1, fd); err == nil {
		o.close(other)
		t.Error("a second socket shares the port")
	}
}

// A flood stops paying for an absent host that does not fill the send buffer.
func TestAbsentPeerWithLargeBuffer(t *testing.T) {
	l := newLab(t, 2)
	live := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
	s := openAt(t, &l.Hosts[0], Config{Interface: lab.Interface, Peers: append(absentPeers(t, &l.Hosts[0], false, 1), live.Local())})
	for end := time.Now().Add(testPatience); s.Stats().DroppedUnreachable == 0; {
		if flood(t, s, 1, run(44, 1400, 0), live); time.Now().After(end) {
			t.Fatal("the absent host gets everything")
		}
	}
}

// Hosts die during a flood, one of them a gateway. A host that comes back gets the first datagram
// after it has made itself known.
func TestPeersDieAndComeBack(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l := newLab(t, 3)
	h, at := &l.Hosts[0], func(a string) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(a), 5501) }
	mustIP(t, h, "route add 10.99.0.0/24 via 10.77.0.200")
	mustIP(t, &l.Hosts[2], "addr add 10.77.0.200/24 dev eth0", "addr add 10.77.0.201/24 dev eth0", "addr add 10.77.0.202/24 dev eth0", "addr add 10.99.0.1/32 dev eth0")
	live := openAt(t, &l.Hosts[1], Config{Bind: at("10.77.0.2")})
	s := openAt(t, h, Config{
		Bind: at("10.77.0.1"), SendBufferBytes: usersBuffer / 4,
		Peers: []netip.AddrPort{at("10.99.0.1"), at("10.77.0.201"), at("10.77.0.202"), live.Local()},
	})
	train := run(20, 1400, 0)
	flood(t, s, 10, train, live)
	mustIP(t, &l.Hosts[2], "addr flush dev eth0")
	flood(t, s, 10, train, live)
	mustIP(t, h, "neigh flush dev eth0 to 10.77.0.200/29") // as the kernel does after half a minute
	flood(t, s, 100, train, live)
	if s.Stats().DroppedUnreachable == 0 {
		t.Error("no host counts as absent")
	}

	mustIP(t, &l.Hosts[2], "addr add 10.77.0.201/24 dev eth0")
	back := openAt(t, &l.Hosts[2], Config{Bind: at("10.77.0.201")})
	mustSend(t, back, batchOf(s.Local(), run(1, 10, 0)...))
	collect(t, s, 1)
	dropped := s.Stats().DroppedUnreachable
	for range 2 * probesPerSecond {
		mustSend(t, s, batchOf(back.Local(), train...))
	}
	if n := s.Stats().DroppedUnreachable - dropped; n != 0 {
		t.Errorf("%d datagrams to the host that is back were dropped", n)
	}

	// This host stays silent, so only the probes can find it.
	mustIP(t, &l.Hosts[2], "addr add 10.77.0.202/24 dev eth0")
	silent := openAt(t, &l.Hosts[2], Config{Bind: at("10.77.0.202")})
	news, in := run(2, 33, 0), make([]batch.Received, 1)
	for end := time.Now().Add(testPatience); len(in[0].Bytes) != 2*33; {
		if time.Now().After(end) {
			t.Fatal("the silent host gets no whole train")
		}
		mustSend(t, s, batchOf(silent.Local(), news...))
		silent.ReceiveBefore(time.Now().Add(10*time.Millisecond), in)
	}
}

// On a slow link the sender still waits for its buffer, so the queue of the device drops nothing.
func TestAbsentPeersKeepBackPressure(t *testing.T) {
	testenv.NeedCommand(t, "tc")
	l := newLab(t, 2)
	h := &l.Hosts[0]
	if out, err := h.Command(t.Context(), "tc", "qdisc", "add", "dev", lab.Interface, "root", "tbf", "rate", "100mbit", "burst", "32k", "limit", "400k").CombinedOutput(); err != nil {
		testenv.Skip(t, "no tbf: "+string(out))
	}
	live := openAt(t, &l.Hosts[1], Config{Bind: netip.AddrPortFrom(l.Hosts[1].IPv4, 0)})
	s := openAt(t, h, Config{Bind: netip.AddrPortFrom(h.IPv4, 0), SendBufferBytes: 32 << 10, Peers: append(absentPeers(t, h, false, 5), live.Local())})
	mustSend(t, s, batchOf(live.Local(), run(1, 10, 0)...))
	collect(t, live, 1)
	for range 200 {
		mustSend(t, s, batchOf(everyone, run(10, 1400, 0)...))
	}
	collect(t, live, 2000-int(s.Stats().DroppedFull)) // a busy machine may exceed SendPatience
}

// The kernel forgets unused neighbours. That must not make the sender ask for them again and again.
func TestForgottenNeighbourIsNotAskedFor(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	s, other := openAt(t, &l.Hosts[0], Config{Interface: lab.Interface}), openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
	transfer(t, s, other, run(1, 10, 0))
	mustIP(t, &l.Hosts[0], "neigh flush dev eth0")
	ds := &s.impl.(*nativeSocket).sender.udp.destinations
	findAbsent(t, ds)
	version := ds.tables.RouteVersion // IPv6 adds routes to a new interface after a while, which is a reason to ask
	for range 10 {
		if found, waiting := ds.markUnresolved(); found || waiting && ds.tables.RouteVersion == version {
			t.Fatalf("unresolved: %v, asked: %v", found, waiting)
		}
	}
}

// findAbsent reports whether there is a new unresolved destination, once the kernel has answered all questions.
func findAbsent(t *testing.T, ds *destinations) (found bool) {
	rig.Until(t, "the kernel has answered", func() bool {
		more, waiting := ds.markUnresolved()
		found = found || more
		return !waiting
	})
	return found
}

func TestAbsentPeerIsFoundWhileRoutesChange(t *testing.T) {
	t.Parallel()
	h := &newLab(t, 1).Hosts[0]
	s := openAt(t, h, Config{Interface: lab.Interface, Peers: absentPeers(t, h, false, 1)})
	mustSend(t, s, batchOf(everyone, run(1, 10, 0)...))
	ds := &s.impl.(*nativeSocket).sender.udp.destinations
	ds.markUnresolved()
	mustIP(t, h, "route add blackhole 10.99.0.1") // outdates the answer
	if !findAbsent(t, ds) {
		t.Error("the absent host is not found")
	}
}
