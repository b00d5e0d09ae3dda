package sock

import (
	"math"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/kernel/poll"
	"stampede/internal/lab"
)

// calls records the system calls of a socket that look for packets or send them.
type calls struct {
	polls    int
	receives []int // the number of packets that each call has asked for
	sends    [][]unix.Mmsghdr
}

func recordCalls(k *faulty) *calls {
	c := new(calls)
	k.onPoll = func(fds []unix.PollFd, d time.Duration) (int, syscall.Errno, bool) {
		c.polls++
		for { // the runtime's signals interrupt a poll at random, and the socket would answer that with further calls
			if ready, errno := k.system.poll(fds, d); errno != unix.EINTR {
				return ready, errno, true
			}
		}
	}
	k.onReceive = func(msgs []unix.Mmsghdr) syscall.Errno { c.receives = append(c.receives, len(msgs)); return 0 }
	k.onSend = func(msgs []unix.Mmsghdr) (int, syscall.Errno) {
		c.sends = append(c.sends, slices.Clone(msgs))
		return 0, 0
	}
	return c
}

// spinInVain receives in vain, for so long that the socket takes its caller for spinning.
func spinInVain(t *testing.T, s *Socket) (receives int) {
	t.Helper()
	for range 2 * poll.MuteAfter {
		quiet(t, s)
	}
	return 2 * poll.MuteAfter
}

// A caller that spins makes one system call for each look, and reads a single packet singly. It misses
// nothing, also when it sleeps again.
func TestSpinningCosts(t *testing.T) {
	for _, conf := range []Config{{Bind: home4}, {Bind: home4, Group: groupFor()}} {
		k := new(faulty)
		s, other := openOn(t, k, conf), mustOpen(t, conf)
		other.SetPeers([]netip.AddrPort{s.Local()})
		c, in := recordCalls(k), make([]batch.Received, 8)
		for _, to := range []netip.AddrPort{everyone, s.Local()} {
			quiet(t, s)
			*c = calls{}
			if looks := spinInVain(t, s); c.polls+len(c.receives) != looks {
				t.Errorf("%d looks: %d polls, %d reads", looks, c.polls, len(c.receives))
			}
			*c = calls{}
			for range 3 {
				mustSend(t, other, batchOf(to, run(1, 100, 0)...))
			}
			s.impl.(*nativeSocket).receiver.lastSpin = math.MaxInt64 // as if the sends had taken no time
			first, _ := s.Receive(in)
			second, _ := s.Receive(in)
			if first != 1 || second != 2 || c.receives[0] != 1 {
				t.Errorf("%d and %d packets from reads of %v", first, second, c.receives)
			}
		}
		spinInVain(t, s)
		time.AfterFunc(time.Millisecond, func() { other.Send(batchOf(everyone, run(1, 10, 0)...)) })
		begin := time.Now()
		if _, err := s.ReceiveBefore(begin.Add(testPatience), in); err != nil || time.Since(begin) >= testPatience {
			t.Errorf("an arrival does not wake a socket that has spun: %v", err)
		}
	}
}

// A caller that receives at intervals gets all that waits, however often it has found nothing.
func TestReceiveAtIntervals(t *testing.T) {
	s, other := mustOpen(t, Config{Bind: home4}), mustOpen(t, Config{Bind: home4})
	spinInVain(t, s)
	for range 3 {
		mustSend(t, other, batchOf(s.Local(), run(1, 100, 0)...))
	}
	time.Sleep(2 * spinGap)
	if n, err := s.Receive(make([]batch.Received, 8)); n != 3 || err != nil {
		t.Errorf("%d packets, %v", n, err)
	}
}

// The group's address reaches other hosts as the zero address does, with every kind of socket.
func TestSendToAddressOfGroup(t *testing.T) {
	l := newLab(t, 2)
	for _, kind := range []Kind{Native, Raw, Ring} {
		s, far := openAt(t, &l.Hosts[0], rawConfig(kind)), openAt(t, &l.Hosts[1], rawConfig(Native))
		meet(t, s, far)
		datagrams := run(3, 100, 0)
		mustSend(t, s, batchOf(s.Info().Group, datagrams...))
		expectFrom(t, far, s.Local(), datagrams, 0, 1)
		s.Close()
		far.Close()
	}
}

// A batch with NoLoopback reaches other hosts only, and does not change later batches.
func TestBatchWithoutLoopback(t *testing.T) {
	l := newLab(t, 2)
	configs := []Config{rawConfig(Native), rawConfig(Raw)}
	if l.Hosts[0].IPv6.IsValid() {
		configs = append(configs, Config{Group: netip.MustParseAddrPort("[ff05::77]:7400"), Interface: lab.Interface})
	}
	for _, c := range configs {
		s, near, far := openAt(t, &l.Hosts[0], c), openAt(t, &l.Hosts[0], c), openAt(t, &l.Hosts[1], c)
		meet(t, s, near, far)
		remote, all := run(3, 100, 0), run(1, 200, 0)
		for range 2 {
			b := batchOf(everyone, remote...)
			b.NoLoopback = true
			mustSend(t, s, b)
			mustSend(t, s, batchOf(everyone, all...))
			expectFrom(t, far, s.Local(), slices.Concat(remote, all), 0, 2)
			expectFrom(t, near, s.Local(), all, 0, 1)
		}
		if st := s.Stats(); st.Overruns+st.DroppedOwn > 0 {
			t.Errorf("%+v", st)
		}
		for _, s := range []*Socket{s, near, far} {
			s.Close()
		}
	}
}

// With two cores Adaptive becomes Block, and this is reported.
func TestAdaptiveNeedsCores(t *testing.T) {
	s := mustOpen(t, Config{Bind: home4, Wait: Adaptive})
	few := cores() <= 2
	if blocks := s.Info().Wait == Block; blocks != few {
		t.Errorf("with %d cores it waits by %v", cores(), s.Info().Wait)
	}
	if told := find(s.Degradations(), "wait") != nil; told != few {
		t.Errorf("with %d cores, told of it: %v", cores(), told)
	}
}
