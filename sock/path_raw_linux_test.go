package sock

import (
	"context"
	"errors"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var rawGroup = netip.MustParseAddrPort("239.255.77.1:7400")

func newLab(t testing.TB, hosts int) *lab.Lab {
	return rig.Lab(t, hosts, 1)
}

// openAt opens a socket on a host of the lab.
func openAt(t testing.TB, h *lab.Host, c Config) (s *Socket) {
	t.Helper()
	must(t, h.Enter(func() { s = mustOpen(t, c) }))
	return s
}

// rawConfig is for a Raw socket in a lab.
func rawConfig(k Kind) Config {
	return Config{Kind: k, Group: rawGroup, Interface: lab.Interface}
}

// mustBeRaw fails if a socket fell back to UDP.
func mustBeRaw(t testing.TB, s *Socket) {
	t.Helper()
	if s.Info().Kind != Raw {
		t.Fatalf("no raw socket: %v", s.Degradations())
	}
}

// Raw and native sockets understand each other in all directions, with single datagrams
// and trains, also on the same host.
func TestRawAndNative(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	sockets := []*Socket{
		openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw)),
		openAt(t, &l.Hosts[2], rawConfig(Native)), openAt(t, &l.Hosts[0], rawConfig(Native)), openAt(t, &l.Hosts[1], rawConfig(Raw)),
	}
	for _, i := range []int{0, 1, 4} {
		mustBeRaw(t, sockets[i])
	}
	meet(t, sockets...)
	for i, from := range sockets {
		for _, datagrams := range datagramsOfAllSizes() {
			mustSend(t, from, batchOf(everyone, datagrams...))
			for k, to := range sockets {
				if k == i {
					continue
				}
				expectFrom(t, to, from.Local(), datagrams, i, k)
			}
		}
	}
	for i, s := range sockets {
		st := s.Stats()
		if st.DroppedDamaged+st.DroppedOwn+st.Overruns+st.Degradations > 0 {
			t.Errorf("socket %d: %+v", i, st)
		}
		if n, _ := s.Receive(make([]batch.Received, 8)); n > 0 {
			t.Errorf("socket %d received more than was sent to it", i)
		}
	}
}

// datagramsOfAllSizes returns single datagrams and trains, short and long ones.
func datagramsOfAllSizes() [][]*batch.Datagram {
	return [][]*batch.Datagram{run(1, 1, 0), run(1, 1472, 0), run(44, 1472, 0), run(7, 1000, 3), run(2, 17, 0)}
}

// meet waits until all sockets hear each other: the links of a new lab lose what comes in the
// first moment, and a socket learns of others on its host when they send. Then it receives what
// is still on its way: all that comes before a last datagram of each other socket.
func meet(t *testing.T, sockets ...*Socket) {
	t.Helper()
	const hello, last = 10, 11 // bytes
	in, end := make([]batch.Received, 64), time.Now().Add(testPatience)
	for _, size := range []int{hello, last} {
		heard := map[*Socket]map[netip.AddrPort]bool{}
		for _, s := range sockets {
			heard[s] = map[netip.AddrPort]bool{}
			if size == last {
				mustSend(t, s, batchOf(everyone, run(1, last, 0)...))
			}
		}
		for missing := true; missing; {
			missing = false
			for _, s := range sockets {
				if size == hello {
					mustSend(t, s, batchOf(everyone, run(1, hello, 0)...))
				}
				n, err := s.Receive(in)
				must(t, err)
				for _, r := range in[:n] {
					if len(r.Bytes) == size {
						heard[s][r.From] = true
					}
				}
				missing = missing || len(heard[s]) < len(sockets)-1
			}
			if time.Now().After(end) {
				t.Fatalf("the sockets do not hear each other: %v", heard)
			}
		}
	}
}

// expectFrom receives datagrams from an address, and fails if others arrive.
func expectFrom(t *testing.T, s *Socket, from netip.AddrPort, datagrams []*batch.Datagram, i, k int) {
	t.Helper()
	in := make([]batch.Received, 64)
	for end := time.Now().Add(testPatience); len(datagrams) > 0; {
		n, err := s.Receive(in)
		must(t, err)
		if n == 0 {
			if time.Now().After(end) {
				t.Fatalf("from %d to %d: %d datagrams are missing", i, k, len(datagrams))
			}
			must(t, s.Wait(time.Second))
		}
		for _, r := range in[:n] {
			if r.From != from {
				t.Fatalf("from %d to %d: %d bytes from %v", i, k, len(r.Bytes), r.From)
			}
			var d []byte
			for rest := r.Bytes; len(rest) > 0; datagrams = datagrams[1:] {
				d, rest = r.Next(rest)
				if len(datagrams) == 0 || string(d) != string(datagrams[0].Bytes) {
					t.Fatalf("from %d to %d: %d bytes, of a packet of %d, are not what was sent", i, k, len(d), len(r.Bytes))
				}
			}
		}
	}
}

// Without a device that computes checksums, the kernel does it. Receivers must find them
// right.
func TestRawChecksums(t *testing.T) {
	testenv.NeedCommand(t, "ethtool")
	t.Parallel()
	l := newLab(t, 2)
	for i := range l.Hosts {
		switchFeature(t, &l.Hosts[i], "tx", "off")
	}
	raw, native := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Native))
	mustBeRaw(t, raw)
	meet(t, raw, native)
	for _, datagrams := range [][]*batch.Datagram{run(1, 1, 0), run(1, 1471, 0), run(10, 1472, 0), run(3, 999, 2)} {
		mustSend(t, raw, batchOf(everyone, datagrams...))
		expectFrom(t, native, raw.Local(), datagrams, 0, 1)
		mustSend(t, native, batchOf(everyone, datagrams...))
		expectFrom(t, raw, native.Local(), datagrams, 1, 0)
	}
}

// Where datagrams arrive one by one, as from a real card, the kernel merges them again (GRO),
// also for a packet socket.
func TestRawReceivesMergedTrains(t *testing.T) {
	testenv.NeedCommand(t, "ethtool")
	l := newLab(t, 2)
	bridge := strings.TrimSuffix(l.Hosts[1].Namespace, "2") + "0" // package lab describes it
	split := exec.Command("ip", "netns", "exec", bridge, "ethtool", "-K", "host2", "tso", "off", "tx-udp-segmentation", "off")
	testenv.Output(t, split)
	switchFeature(t, &l.Hosts[1], "gro", "on")
	a, b := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw))
	mustBeRaw(t, b)
	meet(t, a, b)
	in := make([]batch.Received, 64)
	longest := 0
	for end := time.Now().Add(testPatience); longest < 44; { // a busy kernel may merge fewer
		if time.Now().After(end) {
			t.Fatalf("at most %d of 44 datagrams arrive as one packet", longest)
		}
		mustSend(t, a, batchOf(everyone, run(44, 1472, 0)...))
		n, err := b.Receive(in)
		must(t, err)
		for i := range in[:n] {
			longest = max(longest, segments(&in[i]))
		}
	}
}

// The interface does not carry datagrams of more than 1472 bytes, not even in a train.
func TestRawDropsLongDatagrams(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	a, b := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw))
	meet(t, a, b)
	after := run(1, 100, 0)
	mustSend(t, a, batchOf(everyone, run(4, 1473, 0)...))
	mustSend(t, a, batchOf(everyone, after...))
	expectFrom(t, b, a.Local(), after, 0, 1)
	if dropped := a.Stats().DroppedTooBig; dropped != 4 {
		t.Errorf("%d datagrams count as too big, want 4", dropped)
	}
	mustBeRaw(t, a)
}

func TestRawDoesNotAllocate(t *testing.T) {
	l := newLab(t, 2)
	a, b := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw))
	mustBeRaw(t, a)
	mustBeRaw(t, b)
	in, out := make([]batch.Received, 64), batchOf(everyone, append(run(44, 1472, 0), run(1, 100, 0)...)...)
	round := func() {
		must(t, a.Send(out))
		if _, err := b.Receive(in); err != nil {
			t.Fatal(err)
		}
	}
	if n := testing.AllocsPerRun(100, round); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// switchFeature sets a feature of a host's interface.
func switchFeature(t *testing.T, h *lab.Host, feature, state string) {
	t.Helper()
	testenv.Output(t, h.Command(t.Context(), "ethtool", "-K", lab.Interface, feature, state))
}

// What the lab drops must be lost for raw sockets, too. Otherwise tests with faults would
// test nothing.
func TestRawFaults(t *testing.T) {
	testenv.NeedCommand(t, "nft")
	t.Parallel()
	l := newLab(t, 2)
	for _, k := range []Kind{Raw, Ring} {
		a, b := openAt(t, &l.Hosts[0], rawConfig(k)), openAt(t, &l.Hosts[1], rawConfig(k))
		if b.Info().Kind != k {
			t.Fatal(b.Degradations())
		}
		meet(t, a, b)
		must(t, l.Hosts[1].Loss(context.Background(), 100))
		mustSend(t, a, batchOf(everyone, run(5, 1000, 0)...))
		must(t, l.Hosts[1].Loss(context.Background(), 0))
		after := run(1, 100, 0)
		mustSend(t, a, batchOf(everyone, after...))
		expectFrom(t, b, a.Local(), after, 0, 1)
	}
}

// Where no raw socket is possible, the socket is a native one, and has the reason once.
func TestRawFallsBack(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	addTunnel(t, &l.Hosts[0])
	refused := func(errno error) *faulty { return &faulty{onPacket: func() error { return errno }} }
	ipv6 := Config{Group: netip.MustParseAddrPort("[ff12::77]:7400"), Bind: netip.AddrPortFrom(l.Hosts[0].IPv6, 0)}
	for _, c := range []struct {
		name, reason string
		kernel       *faulty
		config       Config
	}{
		{"loopback", "loopback", new(faulty), Config{Group: rawGroup, Interface: "lo"}},
		{"unicast", "no multicast group", new(faulty), Config{Interface: lab.Interface}},
		{"IPv6", "only IPv4", new(faulty), ipv6},
		{"a tunnel", "not an Ethernet interface", new(faulty), Config{Group: rawGroup, Interface: "tunnel"}},
		{"no right", "CAP_NET_RAW", refused(unix.EPERM), Config{Group: rawGroup, Interface: lab.Interface}},
		{"a strict unit", "protocol: RestrictAddressFamilies", refused(unix.EAFNOSUPPORT), Config{Group: rawGroup, Interface: lab.Interface}},
		{"no descriptors", "too many open files", refused(unix.EMFILE), Config{Group: rawGroup, Interface: lab.Interface}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name == "IPv6" && !l.Hosts[0].IPv6.IsValid() {
				testenv.Skip(t, "the kernel has no IPv6")
			}
			c.config.Kind = Raw
			var s *Socket
			must(t, l.Hosts[0].Enter(func() { s = openOn(t, c.kernel, c.config) }))
			mustSend(t, s, batchOf(everyone, run(3, 100, 0)...))
			list := slices.DeleteFunc(s.Degradations(), func(d Degradation) bool { return d.What != "raw" })
			if s.Info().Kind != Native || len(list) != 1 || !strings.Contains(list[0].Cause.Error(), c.reason) ||
				c.name != "no right" && strings.Contains(list[0].Cause.Error(), "CAP_") {
				t.Errorf("kind %v, reasons %v; want one with %q", s.Info().Kind, list, c.reason)
			}
		})
	}
}

// A socket opens and works where the loopback interface, which the probe needs, is down.
func TestWithoutLoopback(t *testing.T) {
	l := newLab(t, 2)
	mustIP(t, &l.Hosts[0], "link set lo down", "addr del 127.0.0.1/8 dev lo") // as in a new network namespace
	a, b := openAt(t, &l.Hosts[0], rawConfig(Native)), openAt(t, &l.Hosts[1], rawConfig(Native))
	if find(a.Degradations(), "probe") == nil {
		t.Errorf("no reason: %v", a.Degradations())
	}
	sent := run(1, 100, 0)
	mustSend(t, a, batchOf(everyone, sent...))
	expectFrom(t, b, a.Local(), sent, 0, 1)
}

// addTunnel adds an interface without Ethernet frames to a host.
func addTunnel(t *testing.T, h *lab.Host) {
	mustIP(t, h, "tuntap add tunnel mode tun", "addr add 10.79.0.1/24 dev tunnel", "link set tunnel up")
}

// A raw socket that stops working leaves what it has not sent to UDP.
func TestRawFallsBackWhileSending(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	native := openAt(t, &l.Hosts[1], rawConfig(Native))
	var raw *Socket
	k := new(faulty)
	must(t, l.Hosts[0].Enter(func() { raw = openOn(t, k, rawConfig(Raw)) }))
	mustBeRaw(t, raw)
	meet(t, raw, native)
	k.onSend = func(msgs []unix.Mmsghdr) (int, syscall.Errno) {
		if msgs[0].Hdr.Name == nil {
			return 0, unix.ENXIO
		}
		return 0, 0
	}
	datagrams := run(44, 1472, 0)
	if !raw.impl.(*nativeSocket).sender.packet.trains { // before Linux 6.2
		datagrams = datagrams[:1]
	}
	out := batchOf(everyone, datagrams...)
	out.NoLoopback = true // the copy for this host would become a duplicate
	mustSend(t, raw, out)
	expectFrom(t, native, raw.Local(), datagrams, 0, 1)
	d := raw.Degradations()
	if raw.Info().Kind != Native || len(d) != 1 || !errors.Is(d[0].Cause, unix.ENXIO) {
		t.Errorf("kind %v, degradations %v", raw.Info().Kind, d)
	}
	mustSend(t, raw, batchOf(everyone, datagrams...))
	expectFrom(t, native, raw.Local(), datagrams, 0, 1)

	for _, want := range []Kind{Native, Raw} { // the first retry fails, too
		raw.impl.(*nativeSocket).sender.packet.fallback.retryAt = time.Unix(1, 0)
		mustSend(t, raw, out)
		expectFrom(t, native, raw.Local(), datagrams, 0, 1)
		if d := raw.Degradations(); raw.Info().Kind != want || d != nil {
			t.Errorf("after a retry the kind is %v, want %v; degradations %v", raw.Info().Kind, want, d)
		}
		k.onSend = nil
	}
}

func TestRawReceivesUntilClose(t *testing.T) {
	l := newLab(t, 2)
	from := openAt(t, &l.Hosts[1], rawConfig(Native))
	for name, receive := range blockers {
		s := openAt(t, &l.Hosts[0], rawConfig(Raw))
		mustBeRaw(t, s)
		meet(t, s, from)
		time.AfterFunc(time.Millisecond, func() { from.Send(batchOf(everyone, run(1, 10, 0)...)) })
		for n, dst := 0, make([]batch.Received, 1); n == 0; {
			var err error
			if n, err = receive(s, dst); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		closeWhileWaiting(t, s, receive)
	}
}
