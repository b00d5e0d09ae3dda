package sock

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var secondHome = netip.MustParseAddrPort("127.0.1.1:0")

// twoHomes is the Config of a socket with two links on the loopback interface.
func twoHomes() Config { return Config{Bind: home4, Links: []Link{{Bind: secondHome}}} }

// onLink returns a batch with one datagram that has a text.
func onLink(link int, to netip.AddrPort, text string) *batch.SendBatch {
	b := batchOf(to, &batch.Datagram{Bytes: []byte(text)})
	b.Trains[0].Link = uint8(link)
	return b
}

// linkArrival is a datagram as the tests of links see it.
type linkArrival struct {
	link int
	from netip.AddrPort
	text string
}

// arrivals waits for at most d, and returns what has arrived.
func arrivals(t testing.TB, s *Socket, d time.Duration) (all []linkArrival) {
	t.Helper()
	testenv.Must(t, s.Wait(d))
	in := make([]batch.Received, 64)
	n, err := s.Receive(in)
	testenv.Must(t, err)
	for _, r := range in[:n] {
		for d := range r.Datagrams() {
			all = append(all, linkArrival{int(r.Link), r.From, string(d)})
		}
	}
	return all
}

// pass sends a text on a link of from until it arrives at to. It returns all that has arrived until then.
func pass(t testing.TB, from *Socket, link int, address netip.AddrPort, to *Socket, text string) (all []linkArrival) {
	t.Helper()
	for end := time.Now().Add(testPatience); !slices.ContainsFunc(all, func(a linkArrival) bool { return a.text == text }); {
		if time.Now().After(end) {
			t.Fatalf("%q does not arrive from link %d: %v, %+v", text, link, from.Links()[link].Err, from.Stats())
		}
		arrivals(t, from, 0) // the loop of from follows CheckLinks
		mustSend(t, from, onLink(link, address, text))
		all = append(all, arrivals(t, to, 20*time.Millisecond)...)
	}
	return all
}

// mustCarry checks that a link carries datagrams between two sockets, to all and to one address, and that none
// of them arrives on another link or from another address.
func mustCarry(t testing.TB, a, b *Socket, link int) {
	t.Helper()
	for _, pair := range [][2]*Socket{{b, a}, {a, b}} { // a Raw socket notices a later one on its host by what that sends
		from, to := pair[0], pair[1]
		for _, address := range []netip.AddrPort{everyone, to.Links()[link].Local} {
			text := fmt.Sprint(time.Now().UnixNano())
			all := append(pass(t, from, link, address, to, text), arrivals(t, to, 0)...)
			for _, got := range all {
				if want := (linkArrival{link, from.Links()[link].Local, text}); got.text == text && got != want {
					t.Fatalf("to %v: %v arrived, want %v", address, got, want)
				}
			}
		}
	}
}

func addressesOf(s *Socket) (all []netip.AddrPort) {
	for _, k := range s.Links() {
		all = append(all, k.Local)
	}
	return all
}

func TestLinksAreKeptApart(t *testing.T) {
	before := openFiles(t)
	for _, wait := range []WaitMode{Block, Spin} {
		for _, groups := range [][2]netip.AddrPort{{}, {groupFor(), groupFor()}} {
			c := twoHomes()
			c.Wait, c.Group, c.Links[0].Group = wait, groups[0], groups[1]
			a, b := mustOpen(t, c), mustOpen(t, c)
			a.SetPeers(addressesOf(b))
			b.SetPeers(addressesOf(a))
			mustCarry(t, a, b, 0)
			mustCarry(t, a, b, 1)
			mustSend(t, a, onLink(2, everyone, "there is no such link"))
			a.Close()
			b.Close()
			if sent, got := a.Stats(), b.Stats(); got.ReceivedDatagrams < 4 || got.ReceivedDatagrams > sent.SentDatagrams || sent.DroppedUnreachable != 1 {
				t.Errorf("sent %+v, received %+v", sent, got)
			}
		}
	}
	if after := openFiles(t); after > before {
		t.Errorf("%d descriptors before, %d after", before, after)
	}
}

func TestStatsHasOnlyCounters(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Stats]()) {
		if f.Type.Kind() != reflect.Uint64 {
			t.Errorf("Stats.add cannot add %s", f.Name)
		}
	}
}

func TestWrongLinks(t *testing.T) {
	at := netip.MustParseAddrPort
	for _, c := range []struct {
		change      func(*Config)
		field, text string
	}{
		{func(c *Config) { c.Links = make([]Link, MaxLinks) }, "Links", "9 links are too many"},
		{func(c *Config) { c.Kind = Portable }, "Links", "portable"},
		{func(c *Config) { c.Coalesce = On }, "Coalesce", "one link"},
		{func(c *Config) { c.Bind = at("0.0.0.0:0") }, "Bind", "an address or an interface"},
		{func(c *Config) { c.Links[0].Bind = everyone }, "Links[0].Bind", "an address or an interface"},
		{func(c *Config) { c.Links[0].Bind = home6 }, "Links[0].Bind", "only IPv4 or only IPv6"},
		{func(c *Config) { c.Bind, c.Links[0].Bind = at("127.0.0.1:9"), at("127.0.0.1:9") }, "Links[0].Bind", "an address of its own"},
		{func(c *Config) { c.Links[0].Group = groupFor() }, "Links[0].Group", "for all links, or for none"},
		{func(c *Config) { c.Group, c.Links[0].Group = groupFor(), at("10.0.0.1:9") }, "Links[0].Group", "not a multicast address"},
		{func(c *Config) { c.TTL = -1 }, "TTL", "not within"},
		{func(c *Config) { c.Interface, c.Links[0].Interface = "absent0", "absent1" }, "Interface", "Links[0].Interface: there is no interface absent1"},
	} {
		conf := twoHomes()
		c.change(&conf)
		_, err := Open(conf)
		if e, ok := errors.AsType[*ConfigError](err); !ok || e.Field != c.field || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%v, want an error about %s with %q", err, c.field, c.text)
		}
	}
}

// wantTrouble checks that a link is open or closed, and that its error has a text; "" = there is no error.
func wantTrouble(t testing.TB, s *Socket, link int, open bool, text string) {
	t.Helper()
	k := s.Links()[link]
	if k.Local.IsValid() != open || (k.Err == nil) != (text == "") || !strings.Contains(fmt.Sprint(k.Err), text) {
		t.Fatalf("link %d has the address %v and the error %v, want %q", link, k.Local, k.Err, text)
	}
}

func TestTwoLinksWithOneGroupAndInterface(t *testing.T) {
	c := twoHomes()
	c.Group = groupFor()
	wantTrouble(t, mustOpen(t, c), 1, true, "")
}

func openLinked(t testing.TB, k *faulty, c Config) *Socket {
	s, err := openLinksOn(k, c)
	testenv.Must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// A caller that spins reads an idle link only at intervals, and finds what arrives there without Wait.
// After Wait it reads only what is readable. Neither allocates.
func TestIdleLinkCosts(t *testing.T) {
	k := new(faulty)
	s, other := openLinked(t, k, twoHomes()), mustOpen(t, twoHomes())
	c, in, begin := recordCalls(k), make([]batch.Received, 8), time.Now()
	looks := spinInVain(t, s)
	if scans := int(time.Since(begin)/scanInterval) + 1; c.polls+len(c.receives) > looks+scans {
		t.Errorf("%d looks in %d intervals: %d polls, %d reads", looks, scans, c.polls, len(c.receives))
	}
	mustSend(t, other, onLink(1, s.Links()[1].Local, "idle"))
	rig.Until(t, "a datagram arrives on the idle link", func() bool {
		n, _ := s.Receive(in)
		return n == 1 && in[0].Link == 1
	})
	*c = calls{}
	mustSend(t, other, onLink(0, s.Local(), "data"))
	if got := arrivals(t, s, testPatience); len(got) != 1 || c.polls != 0 || len(c.receives) != 1 {
		t.Errorf("%v after Wait: %d polls, %d reads", got, c.polls, len(c.receives))
	}

	*k = faulty{}
	batches := []*batch.SendBatch{onLink(0, s.Local(), "a"), onLink(1, s.Links()[1].Local, "b")}
	if n := testing.AllocsPerRun(100, func() {
		for _, b := range batches {
			other.Send(b)
			s.Wait(time.Second)
			s.Receive(in)
			s.Overruns()
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestFloodDoesNotStarveALink(t *testing.T) {
	s, other := mustOpen(t, twoHomes()), mustOpen(t, twoHomes())
	for flooded := range 2 {
		for range 20 {
			mustSend(t, other, onLink(flooded, s.Links()[flooded].Local, "flood"))
		}
		mustSend(t, other, onLink(1-flooded, s.Links()[1-flooded].Local, "one"))
		in, seen := make([]batch.Received, 1), 0
		for left := 21; left > 0; left-- {
			mustWait(t, s, testPatience)
			if n, err := s.Receive(in); n != 1 || err != nil {
				t.Fatal(n, err)
			}
			if string(in[0].Bytes) == "one" {
				seen = 22 - left
			}
		}
		if seen != 1 && seen != 2 {
			t.Errorf("with a flood on link %d, the other link was read in receive %d", flooded, seen)
		}
	}
}

// A link that accepts nothing delays one Send by stallLimit, and the following ones not at all.
func TestStuckLinkIsNotWaitedFor(t *testing.T) {
	for _, errno := range []syscall.Errno{unix.EAGAIN, unix.ENOBUFS} {
		k := new(faulty)
		s, other := openLinked(t, k, twoHomes()), mustOpen(t, twoHomes())
		k.onSend = func(msgs []unix.Mmsghdr) (int, syscall.Errno) {
			if *msgs[0].Hdr.Iov.Base == 's' {
				return 0, errno
			}
			return 0, 0
		}
		var waited time.Duration
		k.onPoll = func(_ []unix.PollFd, d time.Duration) (int, syscall.Errno, bool) {
			waited += d
			time.Sleep(d)
			return 0, 0, true
		}
		both := onLink(0, other.Local(), "stuck")
		both.AddParts(other.Links()[1].Local, []byte("moves"))
		both.Trains[1].Link = 1
		testenv.Retry(t, func() error {
			waited = 0
			mustSend(t, s, both)
			if waited > stallLimit {
				t.Fatalf("%v: Send has waited for %v", errno, waited)
			}
			waited = 0
			if mustSend(t, s, both); waited != 0 { // also if the machine has paused for stuckTime
				return fmt.Errorf("%v: the next Send has waited for %v", errno, waited)
			}
			return nil
		})
		if st := s.Stats(); st.SendWaits+st.SendPauses == 0 || st.DroppedFull+st.DroppedNoBuffers != st.SentDatagrams {
			t.Errorf("%v: %+v", errno, st)
		}
		if got := arrivals(t, other, testPatience); len(got) < 2 || got[0].text != "moves" {
			t.Errorf("%v: %v", errno, got)
		}
	}
}

// Close may come while another goroutine opens a link, and while the loop waits.
func TestCloseDuringCheck(t *testing.T) {
	before := openFiles(t)
	for range 5 {
		taken := mustOpen(t, Config{Bind: secondHome})
		s := mustOpen(t, Config{Bind: home4, Links: []Link{{Bind: taken.Local()}}})
		wantTrouble(t, s, 1, false, "address already in use")
		taken.Close()
		var wg sync.WaitGroup
		wg.Go(s.CheckLinks)
		wg.Go(func() {
			if _, err := s.ReceiveContext(t.Context(), make([]batch.Received, 1)); !errors.Is(err, net.ErrClosed) {
				t.Error(err)
			}
		})
		wg.Go(func() { s.Close() })
		wg.Wait()
	}
	if after := openFiles(t); after > before {
		t.Errorf("%d descriptors before, %d after", before, after)
	}
}

// BenchmarkLinks compares the costs of one and two links for a caller that waits and for one that spins.
func BenchmarkLinks(b *testing.B) {
	for _, c := range []Config{{Bind: home4}, twoHomes()} {
		s, other := mustOpen(b, c), mustOpen(b, c)
		out, in := onLink(0, s.Local(), "data"), make([]batch.Received, 64)
		for _, way := range []string{"wait", "spin"} {
			b.Run(fmt.Sprintf("%s/links=%d", way, len(c.Links)+1), func(b *testing.B) {
				for b.Loop() {
					if other.Send(out); way == "wait" {
						s.Wait(time.Second)
					}
					if n, err := s.Receive(in); n != 1 {
						b.Fatal(n, err)
					}
				}
			})
		}
	}
}

// linkLab is two hosts with two links.
type linkLab struct {
	*lab.Lab
	t *testing.T
}

func newLinkLab(t *testing.T) linkLab {
	l := rig.Lab(t, 2, 2)
	return linkLab{l, t}
}

// run runs commands on the first host.
func (l linkLab) run(commands ...string) {
	l.t.Helper()
	rig.On(l.t, &l.Hosts[0], commands...)
}

// linkWay is a way to use links.
type linkWay struct {
	kind      Kind
	ip        int
	multicast bool
}

var linkWays = []linkWay{{Native, 4, true}, {Native, 4, false}, {Native, 6, true}, {Native, 6, false}, {Raw, 4, true}, {Ring, 4, true}, {Ring, 4, false}}

// open opens a socket on each host, whose links are named by their interfaces.
func (l linkLab) open(w linkWay, changes ...func(*Config)) (a, b *Socket) {
	l.t.Helper()
	c := Config{Kind: w.kind, Bind: netip.MustParseAddrPort("0.0.0.0:0"), Interface: "eth0", Group: rawGroup}
	if w.ip == 6 {
		if !l.Hosts[0].IPv6.IsValid() {
			l.t.Skip("the kernel has no IPv6")
		}
		c.Bind, c.Group = netip.MustParseAddrPort("[::]:0"), netip.MustParseAddrPort("[ff15::77]:7400")
	}
	if c.Links = []Link{{Bind: c.Bind, Interface: "eth1"}}; !w.multicast {
		c.Group = everyone
	}
	for _, change := range changes {
		change(&c)
	}
	a, b = openAt(l.t, &l.Hosts[0], c), openAt(l.t, &l.Hosts[1], c)
	l.introduce(a, b)
	return a, b
}

func (l linkLab) introduce(a, b *Socket) {
	testenv.Must(l.t, l.Hosts[0].Enter(func() { a.SetPeers(addressesOf(b)) }))
	testenv.Must(l.t, l.Hosts[1].Enter(func() { b.SetPeers(addressesOf(a)) }))
}

// await checks the links of a socket of the first host until its first link is open or closed, and has an error with a text.
func (l linkLab) await(s *Socket, open bool, text string) {
	l.t.Helper()
	rig.Await(l.t, "the link is as wanted", func() error {
		testenv.Must(l.t, l.Hosts[0].Enter(func() {
			s.CheckLinks()
			s.Receive(make([]batch.Received, 64))
		}))
		if k := s.Links()[0]; k.Local.IsValid() != open || (k.Err == nil) != (text == "") || !strings.Contains(fmt.Sprint(k.Err), text) {
			return fmt.Errorf("the address is %v and the error %v, want %q", k.Local, k.Err, text)
		}
		return nil
	})
}

// mustSleep checks that nothing keeps the loop of s awake.
func mustSleep(t *testing.T, s *Socket) {
	t.Helper()
	const d, few = 20 * time.Millisecond, 50
	turns := 0
	for end := time.Now().Add(d); time.Now().Before(end); turns++ {
		arrivals(t, s, max(time.Until(end), 0))
	}
	if turns > few {
		t.Errorf("the loop has woken %d times in %v", turns, d)
	}
}

// An interface is down for so short a time that no check closes its link.
func TestPacketSocketOutlastsAShortIfdown(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	for _, w := range linkWays {
		if w.kind == Native {
			continue
		}
		a, b := l.open(w)
		mustCarry(t, a, b, 0)
		testenv.Must(t, l.Hosts[0].Links[0].Down(t.Context()))
		mustSend(t, a, onLink(0, everyone, "lost"))
		testenv.Must(t, l.Hosts[0].Links[0].Up(t.Context()))
		mustCarry(t, a, b, 0)
		if a.Info().Kind != w.kind {
			t.Errorf("a %v socket has become a %v one: %v", w.kind, a.Info().Kind, a.Degradations())
		}
		a.Close()
		b.Close()
	}
}

// A link goes down, and comes back. The other one works all the time, and carries no multicast of the first.
func TestLinkGoesDown(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	shared := newLinkLab(t)
	for _, w := range linkWays {
		t.Run(fmt.Sprintf("%v IPv%d multicast %v", w.kind, w.ip, w.multicast), func(t *testing.T) {
			l := linkLab{shared.Lab, t}
			first, second := &l.Hosts[0].Links[0], &l.Hosts[1].Links[1]
			a, b := l.open(w)
			mustCarry(t, a, b, 0)
			mustCarry(t, a, b, 1)
			before := addressesOf(a)

			l.run(fmt.Sprintf("ip -%d route replace default via %v", w.ip, second.Addr(w.ip)))
			testenv.Must(t, first.Down(t.Context()))
			defer first.Up(t.Context()) // also after a failure, for the next way
			mustSend(t, a, onLink(0, everyone, "astray"))
			mustSend(t, a, onLink(0, b.Local(), "astray"))
			for _, got := range append(pass(t, a, 1, everyone, b, "after"), arrivals(t, b, 0)...) {
				if got.text == "astray" && w.multicast {
					t.Errorf("%v has left through the other link", got)
				}
			}
			mustSleep(t, a)
			l.await(a, false, "eth0")
			mustCarry(t, a, b, 1)
			if a.Local() != before[1] || a.CheckHost() != nil {
				t.Errorf("with one link left: %v, %v", a.Local(), a.CheckHost())
			}

			testenv.Must(t, first.Up(t.Context()))
			l.await(a, true, "")
			mustCarry(t, a, b, 0)
			if !slices.Equal(addressesOf(a), before) || a.Info().Kind != w.kind {
				t.Errorf("before %v, now a %v socket at %v", before, a.Info().Kind, addressesOf(a))
			}
		})
	}
}

func TestLinkIsMissingAndChanges(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	first := &l.Hosts[0].Links[0]
	l.run("ip address flush dev eth0")
	a, b := l.open(linkWay{Ring, 4, true})
	wantTrouble(t, a, 0, false, "eth0 has no IPv4 address")
	mustCarry(t, a, b, 1)
	second := a.Links()[1].Local

	for _, address := range []string{"10.77.0.1", "10.77.0.101"} { // as from DHCP
		l.run("ip address flush dev eth0", "ip address add "+address+"/24 dev eth0")
		if a.Links()[0].Local.IsValid() {
			l.await(a, false, "has "+address+" now")
		}
		l.await(a, true, "")
		mustCarry(t, a, b, 0)
		if now := addressesOf(a); now[0].Addr().String() != address || now[1] != second {
			t.Errorf("the addresses are %v, want %s and %v", now, address, second)
		}
	}

	testenv.Must(t, first.Unplug(t.Context()))
	l.await(a, true, "look at the cable")
	testenv.Must(t, first.Plug(t.Context()))
	l.await(a, true, "")

	l.run("ip address flush dev eth0", "ip address add 10.77.1.101/24 dev eth0")
	l.await(a, false, "has 10.77.1.101 now")
	l.await(a, true, "") // in the network of the second link

	testenv.Must(t, l.Hosts[0].Replug(t.Context())) // both interfaces get new indexes
	l.await(a, true, "")
	rig.Await(t, "the second link works", func() error {
		testenv.Must(t, l.Hosts[0].Enter(a.CheckLinks))
		arrivals(t, a, 10*time.Millisecond)
		return a.Links()[1].Err
	})
	mustCarry(t, b, a, 0) // a sends first, so that its ARP requests tell the new Ethernet addresses
	mustCarry(t, b, a, 1)
}

func TestLinksWithoutSleeping(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	a, b := l.open(linkWay{Native, 4, true}, func(c *Config) { c.BusyPoll = 50 * time.Microsecond })
	mustCarry(t, a, b, 0)
	mustCarry(t, a, b, 1)
	if got := a.Info().BusyPoll; got.Mode != ModeFallback || !strings.Contains(got.Cause, "several links") {
		t.Errorf("busy polling is %v", got)
	}

	a, b = l.open(linkWay{Ring, 4, false}, func(c *Config) { c.Wait = Spin })
	mustCarry(t, a, b, 0)
	mustCarry(t, a, b, 1)
	if find(a.Degradations(), "polling the ring without system calls") != nil {
		return
	}
	k := new(faulty)
	c := recordCalls(k)
	a.impl.(*linkedSocket).waiter.Poll = k.poll
	// A change of the kernel's tables and a datagram from this host each make the idle link poll for some passes.
	l.run("ip route add blackhole 10.99.0.1")
	mustSend(t, openAt(t, &l.Hosts[0], Config{Interface: "eth0"}), onLink(0, a.Local(), "near"))
	for range 10 * rearmAfter {
		c.polls = 0
		if got := arrivals(t, a, 2*scanInterval); got == nil && c.polls == 0 {
			return
		}
	}
	t.Errorf("spinning on two rings still makes %d system calls in one wait", c.polls)
}

// Processors on one host hear each other on each link, although their sockets are confined to its interface.
func TestLinksOnOneHost(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLinkLab(t)
	l.Hosts[1] = l.Hosts[0]
	for _, w := range linkWays {
		a, b := l.open(w)
		mustCarry(t, a, b, 0)
		mustCarry(t, a, b, 1)
		a.Close()
		b.Close()
	}
}

func TestLinksWithOtherMTUsAndRoutes(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	l.run("ip link set eth1 mtu 1400", "ip route add 10.99.0.0/16 via 10.77.1.2")
	a, _ := l.open(linkWay{Native, 4, true})
	if n := a.Info().DatagramBytes; n != 1400-headersIPv4 {
		t.Errorf("datagrams of %d bytes", n)
	}
	fixed := openAt(t, &l.Hosts[0], Config{Interface: "eth0", Links: []Link{{Interface: "eth1"}}, DatagramBytes: 1450})
	wantTrouble(t, fixed, 1, false, "set an MTU that all links carry")
	for to, want := range map[string]int{"10.77.0.9": 0, "10.77.1.9": 1, "::ffff:10.77.1.9": 1, "10.99.0.1": 1, "10.98.0.1": -1} {
		var link int
		var ok bool
		testenv.Must(t, l.Hosts[0].Enter(func() { link, ok = a.LinkTo(netip.MustParseAddr(to)) }))
		if ok != (want >= 0) || ok && link != want {
			t.Errorf("%s is on link %d (%v), want %d", to, link, ok, want)
		}
	}
}

// With crossed cables, and with all cables in one switch, each link still reaches the other host by IPv4.
func TestWrongCables(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, switches := range [][2][2]int{{{2, 1}, {1, 2}}, {{1, 1}, {1, 1}}} {
		l := newLinkLab(t)
		for h := range l.Hosts {
			for i := range 2 {
				testenv.Must(t, l.Hosts[h].Links[i].PlugInto(t.Context(), switches[h][i]))
			}
			testenv.Must(t, l.Hosts[h].Enter(func() { // the host's own setting is inherited
				for _, device := range []string{"all", "eth0", "eth1"} {
					os.WriteFile("/proc/sys/net/ipv4/conf/"+device+"/rp_filter", []byte("2"), 0)
				}
			}))
		}
		for _, w := range []linkWay{{Native, 4, true}, {Native, 4, false}, {Ring, 4, true}} {
			a, b := l.open(w)
			for link := range 2 {
				got := pass(t, a, link, everyone, b, fmt.Sprint("question ", link))
				question := got[len(got)-1]
				pass(t, b, question.link, question.from, a, fmt.Sprint("answer ", link))
			}
			a.Close()
			b.Close()
		}
	}
}

// The queue of the first link does not move. Send soon stops waiting for it, and the second link loses nothing.
func TestStuckPort(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	l.run("tc qdisc add dev eth0 root tbf rate 8bit burst 2kb limit 16mb")
	for _, kind := range []Kind{Native, Raw} {
		c := Config{Kind: kind, Group: rawGroup, Interface: "eth0", Links: []Link{{Interface: "eth1"}}, SendBufferBytes: 32 << 10}
		a, b := openAt(t, &l.Hosts[0], c), openAt(t, &l.Hosts[1], c)
		mustCarry(t, a, b, 1)
		stuck, begin := onLink(0, everyone, strings.Repeat("x", 1400)), time.Now()
		for a.Stats().DroppedFull < 200 {
			mustSend(t, a, stuck)
			if time.Since(begin) > testPatience {
				t.Fatalf("%v: %+v", kind, a.Stats())
			}
		}
		// A signal divides a wait into several, so their exact number is unknown.
		if st := a.Stats(); st.SendWaits > st.DroppedFull/4 {
			t.Errorf("%v: Send has waited %d times for %d drops", kind, st.SendWaits, st.DroppedFull)
		}
		mustCarry(t, a, b, 1)
	}
}

// changeLinks gives a socket other links, and returns the numbers that they had.
func changeLinks(t *testing.T, s *Socket, c Config) []int {
	t.Helper()
	change, err := s.PrepareLinks(c)
	testenv.Must(t, err)
	testenv.Must(t, change.Apply())
	s.CheckLinks()
	return change.From
}

func TestLinksAreAddedAndRemoved(t *testing.T) {
	before := openFiles(t)
	a, b := mustOpen(t, Config{Bind: home4}), mustOpen(t, twoHomes())
	first := a.Local()
	mustSend(t, b, onLink(0, first, "waits"))
	if from := changeLinks(t, a, Config{Bind: secondHome, Links: []Link{{Bind: home4}}}); !slices.Equal(from, []int{-1, 0}) {
		t.Errorf("the links had the numbers %v", from)
	}
	if got := pass(t, b, 0, first, a, "later"); got[0] != (linkArrival{1, b.Local(), "waits"}) {
		t.Errorf("the link that stays has brought %v", got)
	}
	second := a.Links()[0].Local
	pass(t, a, 0, b.Links()[1].Local, b, "on the new link")

	changeLinks(t, a, Config{Bind: secondHome})
	if now := addressesOf(a); !slices.Equal(now, []netip.AddrPort{second}) || a.Local() != second {
		t.Errorf("the links are %v, want %v", now, second)
	}
	pass(t, b, 1, second, a, "on the last link")
	if _, err := a.PrepareLinks(Config{Bind: home6}); err == nil {
		t.Error("the IP version can change")
	}
	go a.Wake()
	mustWait(t, a, -1)
	a.Close()
	b.Close()
	if after := openFiles(t); after > before {
		t.Errorf("%d descriptors before, %d after", before, after)
	}
}

func TestSocketAwaitsItsAddress(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	late := netip.MustParseAddrPort("10.77.0.101:5501")
	a := openAt(t, &l.Hosts[0], Config{Bind: late, AwaitAddress: true})
	b := openAt(t, &l.Hosts[1], Config{Interface: "eth0"})
	wantTrouble(t, a, 0, false, "no interface has the address 10.77.0.101")
	if i := a.Info(); i.DatagramBytes != 1500-headersIPv4 || i.ReceiveBufferBytes == 0 || i.Loopback {
		t.Errorf("without an address: %+v", i)
	}
	for range 2 {
		l.run("ip address add 10.77.0.101/24 dev eth0")
		l.await(a, true, "")
		pass(t, b, 0, late, a, "there")
		l.run("ip address del 10.77.0.101/24 dev eth0")
		l.await(a, true, "10.77.0.101")
	}
	taken := Config{Bind: b.Local(), AwaitAddress: true}
	testenv.Must(t, l.Hosts[1].Enter(func() {
		if _, err := Open(taken); !errors.Is(err, unix.EADDRINUSE) {
			t.Errorf("with a port that is in use: %v", err)
		}
	}))
}

// Links without multicast are open in each layout. LinkTo names a link only where the host's addresses and routes tell it.
func TestLayoutsOfLinks(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		commands []string
		second   string
		links    map[string]int
	}{
		"one subnet": {[]string{"ip address add 10.77.0.11/24 dev eth1"}, "10.77.0.11", map[string]int{"10.77.0.12": -1}},
		"one card":   {[]string{"ip address add 10.77.5.1/24 dev eth0"}, "10.77.5.1", map[string]int{"10.77.0.2": 0, "10.77.5.2": 1}},
		"nested":     {[]string{"ip address add 10.77.0.129/25 dev eth1"}, "10.77.0.129", map[string]int{"10.77.0.2": 0, "10.77.0.130": 1}},
		"rule": {
			[]string{"ip route add default via 10.77.0.2", "ip route add default via 10.77.1.2 table 7", "ip rule add from 10.77.1.1 table 7"},
			"10.77.1.1", map[string]int{"10.99.0.1": -1},
		},
	} {
		l := newLinkLab(t)
		l.run(c.commands...)
		second := Link{Bind: netip.AddrPortFrom(netip.MustParseAddr(c.second), 0)}
		s := openAt(t, &l.Hosts[0], Config{Bind: netip.MustParseAddrPort("10.77.0.1:0"), Links: []Link{second}})
		wantTrouble(t, s, 1, true, "")
		for to, want := range c.links {
			testenv.Must(t, l.Hosts[0].Enter(func() {
				if link, ok := s.LinkTo(netip.MustParseAddr(to)); ok != (want >= 0) || ok && link != want {
					t.Errorf("%s: %s is on link %d (%v), want %d", name, to, link, ok, want)
				}
			}))
		}
	}
}

// IPv4 keeps the address of an interface that is down, and routes it by another one in the same subnet.
func TestLinkOutlastsItsInterfaceWhileItHasARoute(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	l.run("ip address add 10.77.1.11/24 dev eth0")
	at := netip.MustParseAddrPort
	a := openAt(t, &l.Hosts[0], Config{Bind: at("10.77.1.11:0"), Links: []Link{{Bind: at("10.77.1.1:0")}}})
	b := openAt(t, &l.Hosts[1], Config{Interface: "eth1"})
	l.run("ip link set eth0 down")
	l.await(a, true, "eth0 is down")
	pass(t, a, 0, b.Local(), b, "by eth1")
}

// The loop runs in another network namespace than the socket's, where netlink would give it wrong answers.
func TestLoopFollowsLinksWithoutNetlink(t *testing.T) {
	t.Parallel()
	l := newLinkLab(t)
	l.run("ip route add 10.99.0.0/16 via 10.77.1.2")
	at, h := netip.MustParseAddrPort, &l.Hosts[0]
	c := Config{Bind: at("10.77.0.1:0"), Peers: []netip.AddrPort{at("10.77.0.2:5501"), at("10.99.0.1:5501")}}
	s := openAt(t, h, c)
	c.Links = []Link{{Bind: at("10.77.1.1:0")}}
	change, err := LinkChange{}, error(nil)
	testenv.Must(t, errors.Join(h.Enter(func() { change, err = s.PrepareLinks(c) }), err))
	testenv.Must(t, change.Apply())
	testenv.Must(t, h.Enter(s.CheckLinks))
	arrivals(t, s, 0)
	if link, ok := s.LinkTo(c.Peers[0].Addr()); link != 0 || !ok {
		t.Errorf("the network of the first link is on link %d (%v)", link, ok)
	}
	for i, k := range s.Links() {
		if k.Peers != 1 {
			t.Errorf("link %d has %d peers, want 1", i+1, k.Peers)
		}
	}
}
