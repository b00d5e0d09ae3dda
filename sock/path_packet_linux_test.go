package sock

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/packet"
	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

const (
	slave      = "link set eth0 down|link set eth0 master up0|link set eth0 up"
	vlan       = "link add link eth0 up0 type vlan id 5"
	vlanOnBond = "link add bond0 type bond|link set eth0 down|link set eth0 master bond0|link set bond0 up|link add link bond0 up0 type vlan id 5"
)

// Raw sockets work on interfaces that the kernel makes from others. The other end has a
// native socket, so both understand each other there.
func TestRawOnVirtualInterfaces(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, commands string }{
		{"macvlan", "link add link eth0 up0 type macvlan mode bridge"},
		{"bridge", "link add up0 type bridge mcast_snooping 0|" + slave},
		{"vlan", vlan},
		{"bond active-backup", "link add up0 type bond mode active-backup|" + slave},
		{"bond balance-rr", "link add up0 type bond mode balance-rr|" + slave},
		{"vlan on a bond", vlanOnBond},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, 2)
			raw := openAbove(t, &l.Hosts[0], c.commands, Raw)
			native := openAbove(t, &l.Hosts[1], c.commands, Native)
			mustBeRaw(t, raw)
			meet(t, raw, native)
			for _, datagrams := range datagramsOfAllSizes() {
				mustSend(t, raw, batchOf(everyone, datagrams...))
				expectFrom(t, native, raw.Local(), datagrams, 0, 1)
				mustSend(t, native, batchOf(everyone, datagrams...))
				expectFrom(t, raw, native.Local(), datagrams, 1, 0)
			}
			mustBeRaw(t, raw)

			raw.Close()
			ring := openAt(t, &l.Hosts[0], Config{Kind: Ring, Group: rawGroup, Interface: "up0"})
			meet(t, ring, native)
			for _, datagrams := range datagramsOfAllSizes() {
				transfer(t, ring, native, datagrams)
				transfer(t, native, ring, datagrams)
			}
			if ring.Info().Kind != Ring {
				t.Error(ring.Degradations())
			}
		})
	}
}

// A VLAN can leave the tags in its frames. Then the socket is a native one.
func TestRawWithTagsInFrames(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	s := openAbove(t, &l.Hosts[0], vlan+" reorder_hdr off", Raw)
	if d := find(s.Degradations(), "raw"); s.Info().Kind != Native || d == nil || !strings.Contains(d.Cause.Error(), "reorder_hdr") {
		t.Errorf("kind %v, %v", s.Info().Kind, d)
	}
}

// A raw socket does not hear the VLANs of its interface.
func TestRawHearsNoVLAN(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	inVLAN := [2]*Socket{openAbove(t, &l.Hosts[0], vlan, Native), openAbove(t, &l.Hosts[1], vlan, Native)}
	a, b := openAt(t, &l.Hosts[0], rawConfig(Raw)), openAt(t, &l.Hosts[1], rawConfig(Raw))
	mustBeRaw(t, b)
	meet(t, a, b)
	meet(t, inVLAN[:]...)
	after := run(1, 100, 0)
	mustSend(t, a, batchOf(everyone, after...))
	expectFrom(t, b, a.Local(), after, 0, 1)
}

// openAbove makes the interface up0 on a host, with commands of ip between bars, and opens a
// socket on it.
func openAbove(t *testing.T, h *lab.Host, commands string, k Kind) *Socket {
	t.Helper()
	mustIP(t, h, strings.Split(commands, "|")...)
	a := h.IPv4.As4()
	a[1]++ // another network than that of eth0
	mustIP(t, h, "addr add "+netip.AddrFrom4(a).String()+"/24 dev up0", "link set up0 up")
	c := rawConfig(k)
	c.Interface = "up0"
	return openAt(t, h, c)
}

// mustIP runs commands of ip on a host, one in each line. It skips the test if the kernel does not have the
// type of an interface.
func mustIP(t *testing.T, h *lab.Host, commands ...string) {
	t.Helper()
	for c := range strings.Lines(strings.TrimSpace(strings.Join(commands, "\n"))) {
		out, err := exec.Command("ip", strings.Fields("-n "+h.Namespace+" "+c)...).CombinedOutput()
		switch {
		case strings.Contains(string(out), "Unknown device type"):
			t.Skipf("this kernel does not have it: ip %s", c)
		case err != nil:
			t.Fatalf("ip %s: %v: %s", c, err, out)
		}
	}
}

// before62 returns a kernel that refuses the probe for trains from packet sockets.
func before62() *faulty {
	return &faulty{onSend: func(msgs []unix.Mmsghdr) (int, syscall.Errno) {
		if name := msgs[0].Hdr.Name; name != nil && (*unix.RawSockaddrLinklayer)(unsafe.Pointer(name)).Family == unix.AF_PACKET {
			return 0, unix.EINVAL
		}
		return 0, 0
	}}
}

// fastPair opens sockets of a kind on two hosts, which hear each other. made has the system calls of a.
func fastPair(t *testing.T, kind Kind, kernel func() *faulty) (l *lab.Lab, a, b *Socket, made *calls) {
	t.Helper()
	l, k := newLab(t, 2), kernel()
	must(t, l.Hosts[0].Enter(func() { a = openOn(t, k, rawConfig(kind)) }))
	must(t, l.Hosts[1].Enter(func() { b = openOn(t, kernel(), rawConfig(kind)) }))
	if a.Info().Kind != kind {
		t.Fatal(a.Degradations())
	}
	made = recordCalls(k)
	meet(t, a, b)
	return l, a, b, made
}

func sound() *faulty { return new(faulty) }

// framesRead returns how many packets s has read from its packet socket.
func framesRead(s *Socket) uint64 { return s.impl.(*nativeSocket).receiver.sources[0].packets }

func TestOldKernelLeavesOnlyTrainsToUDP(t *testing.T) {
	t.Parallel()
	for _, kind := range []Kind{Raw, Ring} {
		_, a, b, made := fastPair(t, kind, before62)
		destinations := []netip.AddrPort{everyone}
		if kind == Ring {
			transferUntilFramed(t, a, made, b)
			destinations = append(destinations, b.Local())
		}
		for _, to := range destinations {
			for _, datagrams := range datagramsOfAllSizes() {
				testenv.Retry(t, func() error { // after a change of the kernel's tables, UDP is used until the new route is known
					out, before, single := batchOf(to, datagrams...), framesRead(b), len(datagrams) == 1
					out.NoLoopback = true
					mustSend(t, a, out)
					expectFrom(t, b, a.Local(), datagrams, 0, 1)
					quiet(t, b)
					if inRing := framesRead(b) > before; made.sentFrames() != single || inRing != (single && kind == Ring) {
						return fmt.Errorf("%v, %d datagrams to %v: sent as frames %v, received so %v", kind, len(datagrams), to, made.sentFrames(), inRing)
					}
					return nil
				})
			}
		}
		if st := b.Stats(); st.Overruns+st.Degradations > 0 {
			t.Errorf("%v: %+v", kind, st)
		}
	}
}

// A packet socket that sees no arrivals, as on ipvlan in the mode l3s, gives way to UDP.
func TestBypassedPacketSocketGivesWay(t *testing.T) {
	t.Parallel()
	for _, kind := range []Kind{Raw, Ring} {
		_, a, b, _ := fastPair(t, kind, sound)
		frames := b.impl.(*nativeSocket).sender.packet
		if kind == Raw && !frames.trains {
			continue // before Linux 6.2, it only sends
		}
		must(t, system{}.attachFilter(frames.fd, packet.KeepNone))
		for end := time.Now().Add(testPatience); b.Stats().Degradations == 0 && time.Now().Before(end); time.Sleep(time.Millisecond) {
			out := batchOf(everyone, run(1, 10, 0)...)
			out.NoLoopback = true
			mustSend(t, a, out)
		}
		if d := find(b.Degradations(), kind.String()); d == nil || b.Info().Kind != Native {
			t.Fatalf("%v: the kind is %v: %v", kind, b.Info().Kind, d)
		}
		meet(t, a, b)
		transfer(t, a, b, run(3, 100, 0))
	}
}

func TestFilteredDestinationIsNotWaitedFor(t *testing.T) {
	testenv.NeedCommand(t, "nft")
	t.Parallel()
	l, a, b, made := fastPair(t, Ring, sound)
	transferUntilFramed(t, a, made, b)
	nft := func(rules string) {
		if out, err := l.Hosts[0].Command(t.Context(), "nft", rules).CombinedOutput(); err != nil {
			testenv.Skip(t, "needs the hook egress: "+string(out))
		}
	}
	nft("table netdev out { chain out { type filter hook egress device eth0 priority 0; ip daddr 239.255.77.1 drop; }; }")
	for range 20 {
		mustSend(t, a, batchOf(everyone, run(1, 10, 0)...))
		transfer(t, a, b, run(1, 20, 0))
	}
	if st := a.Stats(); st.DroppedNoBuffers != 20 || st.SendPauses >= uint64(SendPatience/sendPause) {
		t.Errorf("%d datagrams dropped after %d pauses", st.DroppedNoBuffers, st.SendPauses)
	}
	nft("delete table netdev out")
	meet(t, a, b)
}

func TestNoFramesFromLostAddress(t *testing.T) {
	t.Parallel()
	for _, kind := range []Kind{Raw, Ring} {
		l, a, b, _ := fastPair(t, kind, sound)
		a.route = new(route)
		h, prefix := &l.Hosts[0], a.Local().Addr().String()+"/24 dev eth0"
		mustIP(t, h, "-4 addr flush dev eth0")
		var err error
		must(t, h.Enter(func() { err = a.CheckHost() }))
		mustSend(t, a, batchOf(everyone, run(1, 99, 0)...))
		if st := a.Stats(); err == nil || st.DroppedUnreachable != 1 {
			t.Errorf("%v: %v, %d datagrams dropped", kind, err, st.DroppedUnreachable)
		}
		mustIP(t, h, "addr add "+prefix)
		must(t, h.Enter(func() { err = a.CheckHost() }))
		if meet(t, a, b); err != nil || a.Info().Kind != kind {
			t.Errorf("%v: %v, kind %v", kind, err, a.Info().Kind)
		}
	}
}

func TestPreferUDPUnlessTheFirewallRefuses(t *testing.T) {
	testenv.NeedCommand(t, "nft")
	t.Parallel()
	l, a, b, made := fastPair(t, Raw, sound)
	datagrams := run(1, 99, 0)
	out := batchOf(everyone, datagrams...)
	out.PreferUDP, out.NoLoopback = true, true
	for _, refused := range []bool{false, true} {
		if refused {
			must(t, l.Hosts[0].Command(t.Context(), "nft", "table ip f { chain o { type filter hook output priority 0; policy drop; }; }").Run())
			mustSend(t, a, out)
		}
		mustSend(t, a, out)
		if expectFrom(t, b, a.Local(), datagrams, 0, 1); made.sentFrames() != refused {
			t.Errorf("the firewall refuses UDP: %v; frames were sent: %v", refused, !refused)
		}
	}
}
