package sock

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

var siteGroup = netip.MustParseAddrPort("[ff15::7]:7400")

// plug connects the first two hosts of a lab by a cable whose ends have the same name. Host i gets the address
// fd77:network::i.
func plug(t *testing.T, l *lab.Lab, name string, network int) {
	t.Helper()
	mustIP(t, &l.Hosts[0], fmt.Sprintf("link add %s type veth peer name %[1]s netns %s", name, l.Hosts[1].Namespace))
	for i := range 2 {
		mustIP(t, &l.Hosts[i], fmt.Sprintf("addr add fd77:%d::%d/64 dev %s nodad\nlink set %[3]s up", network, i+1, name))
	}
	for i := range 2 {
		awaitCarrier(t, &l.Hosts[i], name)
	}
}

// plugged returns the address that plug gives to a host, with any port.
func plugged(network, host int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("[fd77:%d::%d]:0", network, host))
}

// withoutNetRaw calls f on a host, on a thread that lacks CAP_NET_RAW.
func withoutNetRaw(t *testing.T, h *lab.Host, f func()) {
	t.Helper()
	must(t, h.Enter(func() {
		header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var before [2]unix.CapUserData
		must(t, unix.Capget(&header, &before[0]))
		defer unix.Capset(&header, &before[0])
		reduced := before
		reduced[0].Effective &^= 1 << unix.CAP_NET_RAW
		must(t, unix.Capset(&header, &reduced[0]))
		f()
	}))
}

func TestIPv6GroupIsReceivedOnlyFromItsInterface(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	l := newLab(t, 2)
	h, other := &l.Hosts[0], &l.Hosts[1]
	open := func(at *lab.Host, name string, noLoopback bool) *Socket {
		return openAt(t, at, Config{Group: siteGroup, Interface: name, NoLoopback: noLoopback})
	}
	plug(t, l, "near", 1)
	plug(t, l, "far", 2)
	sockets := []*Socket{open(h, "near", false), open(h, "near", true), openAt(t, h, Config{Kind: Portable, Group: siteGroup, Interface: "near"})}
	farReceiver, farSender := open(h, "far", false), open(other, "far", false)
	stalled := openAt(t, h, Config{Group: siteGroup, Interface: "far", ReceiveBufferBytes: 64 << 10})
	wantOnlyNear := func() {
		t.Helper()
		nearSender := open(other, "near", false)
		pass(t, farSender, 0, everyone, farReceiver, "far")
		for before := stalled.Stats().Overruns; stalled.Stats().Overruns == before && !t.Failed(); {
			mustSend(t, farSender, batchOf(everyone, run(20, 1000, 0)...))
		}
		for _, s := range sockets {
			for _, a := range pass(t, nearSender, 0, everyone, s, fmt.Sprint("to ", s.Local(), " from ", nearSender.Local())) {
				if a.from == farSender.Local() {
					t.Errorf("the socket at %v has received from %v", s.Local(), a.from)
				}
			}
			if n := s.Stats().Overruns; n != 0 {
				t.Errorf("%d overruns", n)
			}
		}
	}
	wantOnlyNear()

	mustIP(t, h, "link del near")
	plug(t, l, "near", 1) // with another index
	for _, s := range sockets {
		withoutNetRaw(t, h, func() { must(t, s.Rejoin()) })
	}
	wantOnlyNear()
}

// The test is skipped on the many kernels that lack VRFs.
func TestIPv6GroupInAVRFUsesOnlyItsInterface(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, other := &l.Hosts[0], &l.Hosts[1]
	mustIP(t, h, "link add red up type vrf table 10")
	for i, name := range []string{"near", "far"} {
		plug(t, l, name, i+1)
		mustIP(t, h, fmt.Sprintf("link set %s master red\naddr replace fd77:%d::1/64 dev %[1]s nodad", name, i+1))
		awaitCarrier(t, h, name)
	}
	farReceiver := openAt(t, h, Config{Group: siteGroup, Interface: "far"})
	farSender := openAt(t, other, Config{Group: siteGroup, Interface: "far"})
	peer := openAt(t, other, Config{Group: siteGroup, Interface: "near"})
	var sockets []*Socket
	for _, kind := range []Kind{Native, Portable} {
		s := openAt(t, h, Config{Kind: kind, Group: siteGroup, Interface: "near"})
		sockets = append(sockets, s)
		pass(t, s, 0, everyone, peer, fmt.Sprint("to the group from ", kind))
		pass(t, s, 0, peer.Local(), peer, fmt.Sprint("to the peer from ", kind))
		pass(t, peer, 0, s.Local(), s, fmt.Sprint("to ", kind))
		pass(t, farSender, 0, everyone, farReceiver, fmt.Sprint("beside ", kind))
		for _, a := range pass(t, peer, 0, everyone, s, fmt.Sprint("to the group of ", kind)) {
			if a.from == farSender.Local() {
				t.Errorf("the %v socket has received from %v", kind, a.from)
			}
		}
	}

	mustIP(t, h, "link del near")
	plug(t, l, "near", 1)
	for _, s := range sockets {
		must(t, h.Enter(func() {
			if err := s.Rejoin(); !errors.Is(err, ErrReopen) {
				t.Errorf("Rejoin on a new interface: %v", err)
			}
		}))
	}
}

// The test is skipped on the many kernels that lack VRFs.
func TestLinkLocalSenderInAVRFCanBeAnswered(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h, other := &l.Hosts[0], &l.Hosts[1]
	mustIP(t, h, "link add red up type vrf table 10")
	plug(t, l, "near", 1)
	mustIP(t, h, "link set near master red\naddr add fe80::1/64 dev near nodad")
	mustIP(t, other, "addr add fe80::2/64 dev near nodad")
	awaitCarrier(t, h, "near")
	for _, kind := range []Kind{Native, Portable} {
		for _, group := range []netip.AddrPort{netip.MustParseAddrPort("[ff12::7%near]:7400"), {}} {
			s := openAt(t, h, Config{Kind: kind, Group: group, Bind: netip.MustParseAddrPort("[fe80::1%near]:0")})
			peer := openAt(t, other, Config{Group: group, Bind: netip.MustParseAddrPort("[fe80::2%near]:0")})
			destinations := []netip.AddrPort{s.Local()}
			if group.IsValid() {
				destinations = append(destinations, everyone)
			}
			for _, to := range destinations {
				text := fmt.Sprint(kind, group, to)
				for _, a := range pass(t, peer, 0, to, s, text) {
					if a.from != peer.Local() {
						t.Fatalf("%s: the sender is %v, want %v", text, a.from, peer.Local())
					}
					pass(t, s, 0, a.from, peer, "answer to "+text)
				}
			}
		}
	}
}

// A processor without a key joins its group on loopback, and must not be reachable from the network.
func TestGroupSocketGetsNoUnicast(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	h := &l.Hosts[0]
	stranger := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
	witness := openAt(t, h, Config{Interface: lab.Interface})
	for i, kind := range []Kind{Native, Portable} {
		c := Config{Kind: kind, Group: netip.AddrPortFrom(netip.MustParseAddr("239.192.7.9"), uint16(7400+i)), Interface: "lo"}
		s, member := openAt(t, h, c), openAt(t, h, c)
		for range 20 { // The kernel chooses one of the sockets that share the port.
			other := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
			mustSend(t, other, batchOf(netip.AddrPortFrom(h.IPv4, c.Group.Port()), run(1, 100, 0)...))
		}
		transfer(t, stranger, witness, run(1, 100, 0))
		for from, to := range map[*Socket]*Socket{s: member, member: s} {
			for _, a := range pass(t, from, 0, everyone, to, fmt.Sprint("from ", from.Local())) {
				if a.from.Addr() == stranger.Local().Addr() {
					t.Errorf("a %v socket has received from %v", kind, a.from)
				}
			}
		}
	}
}

func TestIPv6GroupOfAnyScopeFollowsANewInterface(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	l := newLab(t, 2)
	h, other := &l.Hosts[0], &l.Hosts[1]
	plug(t, l, "near", 1)
	var sockets []*Socket
	for _, kind := range []Kind{Native, Portable} {
		for i, group := range []string{"ff15::7", "ff12::7", "ff12::7%near"} {
			c := Config{Kind: kind, Bind: plugged(1, 1)}
			c.Group = netip.AddrPortFrom(netip.MustParseAddr(group), uint16(7400+i))
			withoutNetRaw(t, h, func() { sockets = append(sockets, mustOpen(t, c)) })
		}
	}
	present := "near"
	for _, name := range []string{"near", "renamed"} {
		mustIP(t, h, "link del "+present)
		plug(t, l, name, 1)
		present = name
		for _, s := range sockets {
			withoutNetRaw(t, h, func() {
				if err := s.CheckHost(); !errors.Is(err, ErrRejoin) {
					t.Errorf("before Rejoin: %v", err)
				}
				must(t, s.Rejoin())
				must(t, s.CheckHost())
			})
			i := s.Info()
			text := fmt.Sprint(i.Kind, " socket in ", i.Group, " on ", name)
			group := netip.AddrPortFrom(i.Group.Addr().WithZone(""), i.Group.Port())
			peer := openAt(t, other, Config{Bind: plugged(1, 2), Group: group})
			pass(t, peer, 0, everyone, s, "to the "+text)
			must(t, h.Enter(func() { pass(t, s, 0, everyone, peer, "from the "+text) }))
		}
	}
}

func TestWaitForAnIPv6GroupSurvivesRejoin(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	l := newLab(t, 2)
	h := &l.Hosts[0]
	plug(t, l, "near", 1)
	s := openAt(t, h, Config{Group: siteGroup, Interface: "near", Wait: Block})
	received := make(chan int)
	go func() {
		n, _ := s.ReceiveBefore(time.Now().Add(testPatience), make([]batch.Received, 1))
		received <- n
	}()
	mustIP(t, h, "link del near")
	plug(t, l, "near", 1)
	must(t, h.Enter(func() { must(t, s.Rejoin()) }))
	peer := openAt(t, &l.Hosts[1], Config{Group: siteGroup, Interface: "near"})
	for end := time.Now().Add(testPatience / 2); time.Now().Before(end); {
		peer.Send(onLink(0, everyone, "wake up")) // It fails until the interface has its routes.
		select {
		case n := <-received:
			if n != 1 {
				t.Errorf("%d datagrams were received", n)
			}
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
	t.Error("the receiver does not wake")
}

func TestRejoinKeepsTheOptionsOfAnIPv6Group(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	l := newLab(t, 2)
	h := &l.Hosts[0]
	plug(t, l, "near", 1)
	s := openAt(t, h, Config{Group: siteGroup, Interface: "near", GRO: On, BusyPoll: 50 * time.Microsecond, Timestamps: true})
	options := func() (values []int) {
		for _, option := range []int{unix.SO_BUSY_POLL, unix.SO_RCVBUF, unix.SO_RXQ_OVFL, unix.SO_TIMESTAMPNS} {
			value, err := unix.GetsockoptInt(s.impl.(*nativeSocket).group, unix.SOL_SOCKET, option)
			must(t, err)
			values = append(values, value)
		}
		return values
	}
	before := options()
	mustIP(t, h, "link del near")
	plug(t, l, "near", 1)
	must(t, h.Enter(func() { must(t, s.Rejoin()) }))
	if after := options(); !slices.Equal(before, after) {
		t.Errorf("the options were %d, and are %d", before, after)
	}
}

func TestLinkIsAddedToAnIPv6GroupWithoutPrivileges(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	l := newLab(t, 2)
	plug(t, l, "near", 1)
	plug(t, l, "far", 2)
	for _, group := range []string{"[ff15::7]:7400", "[ff12::7]:7400"} {
		c := Config{Group: netip.MustParseAddrPort(group), Bind: plugged(1, 1)}
		var s *Socket
		withoutNetRaw(t, &l.Hosts[0], func() {
			s = mustOpen(t, c)
			c.Links = []Link{{Bind: plugged(2, 1)}}
			change, err := s.PrepareLinks(c)
			must(t, err)
			must(t, change.Apply())
			s.CheckLinks()
		})
		peer := openAt(t, &l.Hosts[1], Config{Group: c.Group, Bind: plugged(1, 2), Links: []Link{{Bind: plugged(2, 2)}}})
		for link := range 2 {
			pass(t, peer, link, everyone, s, fmt.Sprint("on link ", link))
		}
	}
}
