package sock

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/testenv"
)

// shape gives the card of a host a queueing discipline.
func shape(t *testing.T, h *lab.Host, discipline ...string) {
	t.Helper()
	out, err := h.Command(t.Context(), "tc", append([]string{"qdisc", "add", "dev", lab.Interface, "root"}, discipline...)...).CombinedOutput()
	if err != nil {
		testenv.Skip(t, fmt.Sprintf("tc: %v: %s", err, out))
	}
}

// singles returns datagrams whose sizes keep them from forming long trains.
func singles(count int) (all []*batch.Datagram) {
	for i := range count {
		all = append(all, run(1, 300+i%500, 0)...)
	}
	return all
}

// The link needs several times SendPatience for the batch, and its queue holds less than that.
func TestSlowLinkLosesNothing(t *testing.T) {
	testenv.NotShort(t)
	for _, kind := range []Kind{Native, Portable} {
		t.Run(kind.String(), func(t *testing.T) {
			l := newLab(t, 2)
			s := openAt(t, &l.Hosts[0], Config{Kind: kind, Interface: lab.Interface})
			peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
			transfer(t, s, peer, run(1, 100, 0))
			shape(t, &l.Hosts[0], "tbf", "rate", "30mbit", "burst", "80k", "limit", "500k")
			datagrams := singles(2000)
			mustSend(t, s, batchOf(peer.Local(), datagrams...))
			if got := collect(t, peer, len(datagrams)); len(got) != len(datagrams) || s.Stats().SendWaits == 0 {
				t.Errorf("%d have arrived: %+v", len(got), s.Stats())
			}
		})
	}
}

// The receiver's link is busy, so its answer to ARP comes long after the kernel's queue for it would have overflowed.
func TestFirstBurstWaitsForARP(t *testing.T) {
	testenv.NotShort(t)
	for _, c := range []struct {
		name      string
		kind      Kind
		isIPv6    bool
		datagrams []*batch.Datagram
	}{
		{"trains", Native, false, run(800, 1400, 0)},
		{"singles", Native, false, singles(1000)},
		{"portable", Portable, false, run(800, 1400, 0)},
		{"IPv6", Native, true, run(800, 1400, 0)},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t, 2)
			from, to := l.Hosts[0].IPv4, l.Hosts[1].IPv4
			if c.isIPv6 {
				from, to = l.Hosts[0].IPv6, l.Hosts[1].IPv6
			}
			if !from.IsValid() {
				testenv.Skip(t, "the kernel has no IPv6")
			}
			s := openAt(t, &l.Hosts[0], Config{Kind: c.kind, Interface: lab.Interface, Bind: netip.AddrPortFrom(from, 0)})
			peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface, Bind: netip.AddrPortFrom(to, 0)})
			load := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
			mustIP(t, &l.Hosts[0], "neigh flush all")
			mustIP(t, &l.Hosts[1], "route add 10.78.0.0/16 dev "+lab.Interface, "neigh add 10.78.0.1 lladdr 02:00:00:00:00:99 dev "+lab.Interface)
			shape(t, &l.Hosts[1], "tbf", "rate", "400kbit", "burst", "2k", "limit", "100k")
			mustSend(t, load, batchOf(netip.MustParseAddrPort("10.78.0.1:9"), run(10, 1000, 0)...))
			mustSend(t, s, batchOf(peer.Local(), c.datagrams...))
			if got := collect(t, peer, len(c.datagrams)); len(got) != len(c.datagrams) {
				t.Errorf("%d have arrived: %+v", len(got), s.Stats())
			}
		})
	}
}

func TestAbsentPeersShareOneWaitForARP(t *testing.T) {
	testenv.NotShort(t)
	l := newLab(t, 1)
	h := &l.Hosts[0]
	s := openAt(t, h, Config{Interface: lab.Interface, Peers: absentPeers(t, h, false, 8)})
	k, pauses := new(faulty), 0
	k.onPoll = func(_ []unix.PollFd, d time.Duration) (int, unix.Errno, bool) {
		if d == answerPause {
			pauses++
		}
		return 0, 0, false
	}
	s.impl.(*nativeSocket).sender.udp.kernel = k
	mustSend(t, s, batchOf(everyone, run(400, 1400, 0)...))
	if pauses == 0 || pauses > int(deadLink/answerPause)+1 {
		t.Errorf("Send has paused %d times", pauses)
	}
}

func TestCloseEndsASendOnASlowLink(t *testing.T) {
	testenv.NotShort(t)
	for _, kind := range []Kind{Native, Portable} {
		t.Run(kind.String(), func(t *testing.T) {
			l := newLab(t, 2)
			s := openAt(t, &l.Hosts[0], Config{Kind: kind, Interface: lab.Interface, SendBufferBytes: 16 << 10})
			peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
			transfer(t, s, peer, run(1, 100, 0))
			shape(t, &l.Hosts[0], "tbf", "rate", "200kbit", "burst", "2k", "limit", "1m")
			datagrams := singles(2000) // 40 s
			ended := make(chan error)
			go func() { ended <- s.Send(batchOf(peer.Local(), datagrams...)) }()
			collect(t, peer, 10)
			must(t, s.Close())
			<-ended
			if n := s.Stats().SentDatagrams; n > uint64(len(datagrams))/2 {
				t.Errorf("Close has waited for %d datagrams", n)
			}
		})
	}
}
