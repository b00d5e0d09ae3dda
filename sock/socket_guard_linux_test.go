package sock

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// holdSend starts a Send that the kernel refuses with errno, and returns when that Send waits. The wait lasts until
// finish is called, which returns when the Send has ended. It replaces the kernel of the first link.
func holdSend(t *testing.T, s *Socket, errno syscall.Errno, b *batch.SendBatch) (finish func()) {
	t.Helper()
	waits, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error)
	refuses := true
	k := new(faulty)
	k.onSend = func([]unix.Mmsghdr) (int, syscall.Errno) {
		if refuses {
			return 0, errno
		}
		return 0, 0
	}
	k.onPoll = func(_ []unix.PollFd, d time.Duration) (int, syscall.Errno, bool) {
		if d == 0 || !refuses {
			return 0, 0, false
		}
		close(waits)
		select {
		case <-goOn:
		case <-time.After(testPatience):
			t.Error("a call has waited for Send")
		}
		refuses = false
		return 1, 0, true
	}
	switch impl := s.impl.(type) {
	case *nativeSocket:
		impl.kernel = k
	case *linkedSocket:
		impl.inUse[0].kernel = k
	case *portableSocket:
		impl.rescue.sender.kernel = k
		impl.rescue.active = true
	}
	go func() { ended <- s.Send(b) }()
	select {
	case <-waits:
	case err := <-ended:
		t.Fatalf("Send has not waited: %v", err)
	}
	return func() {
		close(goOn)
		must(t, <-ended)
	}
}

// runLoop makes the calls of a loop at s, which must receive from peer.
func runLoop(t *testing.T, s, peer *Socket) {
	t.Helper()
	transfer(t, peer, s, run(3, 100, 0))
	mustSend(t, peer, batchOf(s.Local(), run(1, 100, 0)...))
	_, err := s.ReceiveContext(t.Context(), make([]batch.Received, 1))
	must(t, err)
	s.SetPeers(nil)
	s.Overruns()
	s.Degradations()
	s.Stats()
}

func TestLoopGoesOnWhileSendWaits(t *testing.T) {
	try := func(t *testing.T, s, peer *Socket) {
		for _, errno := range []syscall.Errno{unix.EAGAIN, unix.ENOBUFS} {
			sent := run(5, 100, 0)
			s.SetPeers([]netip.AddrPort{peer.Local()})
			finish := holdSend(t, s, errno, batchOf(everyone, sent...))
			runLoop(t, s, peer)
			finish()
			same(t, collect(t, peer, len(sent)), s.Local(), sent)
		}
	}
	for name, c := range map[string]Config{"native": {Bind: home4}, "rescued portable": {Kind: Portable, Bind: home4}, "links": twoHomes()} {
		t.Run(name, func(t *testing.T) { try(t, mustOpen(t, c), mustOpen(t, Config{Bind: home4})) })
	}
	for _, kind := range []Kind{Raw, Ring} {
		t.Run(kind.String(), func(t *testing.T) {
			l := newLab(t, 2)
			try(t, openAt(t, &l.Hosts[0], rawConfig(kind)), openAt(t, &l.Hosts[1], rawConfig(Native)))
		})
	}
}

// A Portable socket waits in package net, so its link must really be full.
func TestPortableLoopGoesOnWhileSendWaits(t *testing.T) {
	l := newLab(t, 2)
	h := &l.Hosts[0]
	s := openAt(t, h, Config{Kind: Portable, Interface: lab.Interface, SendBufferBytes: 16 << 10})
	peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
	transfer(t, s, peer, run(1, 100, 0)) // ARP would wait for the link, too.
	transfer(t, peer, s, run(1, 100, 0))
	must(t, h.Command(t.Context(), "tc", "qdisc", "add", "dev", lab.Interface, "root", "tbf", "rate", "1kbit", "burst", "2k", "limit", "1m").Run())
	s.impl.(*portableSocket).patience = testPatience
	fd := s.sendDescriptor()
	ended := make(chan error, 1)
	go func() { ended <- s.Send(batchOf(peer.Local(), run(200, 1000, 0)...)) }()
	for len(ended) == 0 {
		m, err := system{}.memInfo(fd)
		must(t, err)
		if m[unix.SK_MEMINFO_WMEM_ALLOC] >= m[unix.SK_MEMINFO_SNDBUF] {
			break
		}
		time.Sleep(time.Millisecond)
	}
	runLoop(t, s, peer)
	must(t, h.Command(t.Context(), "tc", "qdisc", "del", "dev", lab.Interface, "root").Run())
	must(t, <-ended)
	if c := s.Stats(); c.DroppedFull > 0 {
		t.Errorf("the loop has waited until Send gave up: %+v", c)
	}
}

// The batch is longer than one system call takes, so Send looks at the peers again after its wait.
func TestWaitingSendKeepsItsPeers(t *testing.T) {
	before, after := mustOpen(t, Config{Bind: home4}), mustOpen(t, Config{Bind: home4})
	s := mustOpen(t, Config{Bind: home4, Peers: []netip.AddrPort{before.Local()}})
	sent := run(maxSendPackets+10, 70, 0)
	b := &batch.SendBatch{MaxSegments: 1}
	for _, d := range sent {
		b.Add(everyone, d)
	}
	finish := holdSend(t, s, unix.ENOBUFS, b)
	s.SetPeers([]netip.AddrPort{after.Local()})
	finish()
	if dropped := before.Stats().Overruns; dropped > 0 { // Without privileges, the receive buffer can be small.
		sent = sent[:len(sent)-int(dropped)]
	}
	same(t, collect(t, before, len(sent)), s.Local(), sent)
	quiet(t, after)
	mustSend(t, s, batchOf(everyone, sent[0]))
	same(t, collect(t, after, 1), s.Local(), sent[:1])
}

// The loop adds, renumbers and removes links without waiting for a Send, and that Send ends on the links that it began with.
func TestWaitingSendKeepsItsLinks(t *testing.T) {
	for _, c := range []Config{{Bind: home4}, twoHomes()} {
		peer := mustOpen(t, Config{Bind: home4})
		files := openFiles(t)
		s := mustOpen(t, c)
		from := addressesOf(s)
		b := &batch.SendBatch{MaxSegments: 1}
		sent := run(len(from), 100, 0)
		for link, d := range sent {
			b.Add(peer.Local(), d)
			b.Trains[link].Link = uint8(link)
		}
		finish := holdSend(t, s, unix.ENOBUFS, b)

		last, third := from[len(from)-1], netip.MustParseAddrPort("127.0.2.1:0")
		for _, to := range []Config{{Bind: last, Links: []Link{{Bind: third}}}, {Bind: third}} {
			change, err := s.PrepareLinks(to)
			must(t, err)
			must(t, change.Apply())
			s.impl.(*linkedSocket).kernel = system{} // New links would get the kernel of holdSend.
			s.CheckLinks()
			quiet(t, s) // The loop follows CheckLinks.
			runLoop(t, s, peer)
		}

		finish()
		for link, d := range collect(t, peer, len(sent)) {
			same(t, []got{d}, from[link], sent[link:link+1])
		}
		s.Close()
		if stats := s.Stats(); stats.SentDatagrams != uint64(len(sent)) || stats.SendPauses != 1 {
			t.Errorf("%d links: %+v", len(from), stats)
		}
		if now := openFiles(t); now > files {
			t.Errorf("%d links: %d descriptors are left open", len(from), now-files)
		}
	}
}

// Every method may run while Send waits for a slow link. The race detector checks most of that.
func TestAllCallsAreSafeWhileSendWaits(t *testing.T) {
	testenv.NotShort(t)
	l := rig.Lab(t, 2, 2)
	h := &l.Hosts[0]
	must(t, h.Command(t.Context(), "tc", "qdisc", "add", "dev", lab.Interface, "root", "tbf", "rate", "10mbit", "burst", "20k", "limit", "1m").Run())
	absent := absentPeers(t, h, false, 1)
	for _, c := range []Config{{Kind: Native}, {Kind: Portable}, {Kind: Raw, Group: rawGroup}, {Kind: Ring}} {
		c.Interface = lab.Interface
		c.SendBufferBytes = 16 << 10
		t.Run(c.Kind.String(), func(t *testing.T) {
			s := openAt(t, h, c)
			peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface, Group: c.Group})
			var callers sync.WaitGroup
			var stop atomic.Bool
			// repeat returns the number of calls so far.
			repeat := func(call func(round int) error) *atomic.Int64 {
				rounds := new(atomic.Int64)
				callers.Go(func() {
					err := h.Enter(func() {
						for !stop.Load() {
							if err := call(int(rounds.Add(1))); err != nil && !errors.Is(err, net.ErrClosed) {
								t.Error(err)
							}
							time.Sleep(2 * time.Millisecond)
						}
					})
					if err != nil {
						t.Error(err)
					}
				})
				return rounds
			}
			out := batchOf(everyone, run(20, 1000, 0)...)
			ping := batchOf(s.Local(), run(1, 100, 0)...)
			in := make([]batch.Received, 8)
			repeat(func(int) error { return s.Send(out) })
			sends := repeat(func(int) error { return s.Send(out) })
			repeat(func(int) error { return peer.Send(ping) })
			repeat(func(int) error {
				s.Stats()
				s.Degradations()
				s.WithDescriptors(func([]int, []Info) {})
				return s.Rejoin()
			})
			rounds := repeat(func(round int) error {
				s.SetPeers(append([]netip.AddrPort{peer.Local()}, absent[:round%2]...))
				if round%20 == 0 && c.Kind != Portable {
					to := c
					to.Links = []Link{{Interface: "eth1"}}[:round/20%2]
					change, err := s.PrepareLinks(to)
					if err != nil {
						return fmt.Errorf("round %d: %w", round, err)
					}
					return change.Apply()
				}
				_, err := s.Receive(in)
				return err
			})
			for !t.Failed() && (rounds.Load() < 70 || sends.Load() < 8 || s.Stats().ReceivedPackets == 0) {
				time.Sleep(time.Millisecond)
			}
			s.Close()
			stop.Store(true)
			callers.Wait()
		})
	}
}
