package sock

import (
	"fmt"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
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

// Heartbeats and floods to dead peers never make Send wait, whichever size the datagrams have.
func TestDeadPeersNeverStallALiveOne(t *testing.T) {
	testenv.NotShort(t)
	for _, kind := range []Kind{Native, Portable} {
		for _, c := range []struct{ dead, count, size int }{{1, 1, 64}, {1, 1, 1200}, {45, 1, 64}, {8, 40, 1400}} {
			t.Run(fmt.Sprint(kind, c), func(t *testing.T) {
				l := newLab(t, 2)
				h := &l.Hosts[0]
				live := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
				s := openAt(t, h, Config{Kind: kind, Interface: lab.Interface, Peers: append(absentPeers(t, h, false, c.dead), live.Local())})
				rounds := 4 * maxQueued / (c.count*c.size + packetCharge)
				flood(t, s, rounds, run(c.count, c.size, 0), live)
			})
		}
	}
}

func TestFittedSize(t *testing.T) {
	const size = 100 << 10
	for _, c := range []struct {
		name               string
		size, queued, want int
		waited             time.Duration
	}{
		{name: "a fast link", size: size, queued: size / 2, waited: targetWait / 2, want: 2 * size},
		{name: "a slow link", size: size, queued: size / 2, waited: 2 * targetWait, want: size / 2},
		{name: "a late process", size: size, waited: 2 * targetWait, want: size},
		{name: "a dead link", size: minSendBuffer, queued: size, waited: SendPatience, want: minSendBuffer},
	} {
		if got := fittedSize(c.size, c.queued, c.waited); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}

// On a slow link, the kernel holds little for the socket. A Send that cannot wait has the whole buffer again.
func TestSendBufferShrinksOnASlowLink(t *testing.T) {
	testenv.NotShort(t)
	for _, kind := range []Kind{Native, Ring} {
		t.Run(kind.String(), func(t *testing.T) {
			l := newLab(t, 2)
			s := openAt(t, &l.Hosts[0], Config{Kind: kind, Interface: lab.Interface})
			peer := openAt(t, &l.Hosts[1], Config{Interface: lab.Interface})
			transfer(t, s, peer, run(1, 100, 0))
			shape(t, &l.Hosts[0], "tbf", "rate", "5mbit", "burst", "4k", "limit", "2m")
			sender := s.impl.(*nativeSocket).sender
			fd := sender.udp.fd
			if kind == Ring {
				fd = sender.packet.fd
			}
			size := func() int {
				n, err := bufferBytes(uintptr(fd), false)
				must(t, err)
				return n
			}
			full := s.Info().SendBufferBytes
			rig.Until(t, "the send buffer is small", func() bool {
				mustSend(t, s, batchOf(peer.Local(), singles(100)...))
				return size() <= full/8
			})
			b := batchOf(peer.Local(), singles(1000)...)
			b.NoWait = true
			mustSend(t, s, b)
			if size() != full {
				t.Errorf("the buffer has %d of %d bytes", size(), full)
			}
		})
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
