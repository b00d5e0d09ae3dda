package worker

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"stampede/batch"
	"stampede/evs"
	"stampede/internal/testkit/testenv"
	"stampede/sock"
)

// rawNet is a network within the process. lose, if set, reports whether a datagram on its way to
// a host gets lost.
type rawNet struct {
	mu    sync.Mutex
	ports []*port
	lose  func(to int, b []byte) bool

	repairs uint64 // by host 1
}

type port struct {
	evs.Network
	hub    *rawNet
	host   int
	queue  []batch.Received
	signal chan struct{} // capacity 1
}

const datagram = 600

func newRawNet(hosts int) *rawNet {
	n := &rawNet{}
	for i := range hosts {
		n.ports = append(n.ports, &port{hub: n, host: i + 1, signal: make(chan struct{}, 1)})
	}
	return n
}

func address(host int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(host)}), 1)
}

func (p *port) Send(b *batch.SendBatch) error {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	for i := range b.Trains {
		t := &b.Trains[i]
		for n := range t.Count {
			var d []byte
			for _, part := range b.Datagram(t, n, nil) {
				d = append(d, part...)
			}
			for _, other := range p.hub.ports {
				if other != p && (!t.To.IsValid() || t.To == address(other.host)) {
					other.deliver(p.host, d)
				}
			}
		}
	}
	return nil
}

// deliver queues d; the hub is locked.
func (p *port) deliver(from int, d []byte) {
	if p.hub.lose == nil || !p.hub.lose(p.host, d) {
		p.queue = append(p.queue, batch.Received{Bytes: d, From: address(from)})
		p.Wake()
	}
}

func (p *port) Receive(dst []batch.Received) (int, error) {
	p.hub.mu.Lock()
	defer p.hub.mu.Unlock()
	n := copy(dst, p.queue)
	p.queue = p.queue[n:]
	return n, nil
}

func (p *port) Wait(d time.Duration) error {
	select {
	case <-p.signal:
	case <-time.After(d):
	}
	return nil
}

func (p *port) Wake() {
	select {
	case p.signal <- struct{}{}:
	default:
	}
}

func (p *port) Info() sock.Info {
	return sock.Info{DatagramBytes: datagram, ReceiveBufferBytes: 1 << 20, Charge: sock.Charge{Datagram: 2048},
		MaxSegments: 20, MaxTrainBytes: batch.MaxTrainBytes}
}

// play runs raw hosts on n until all that was sent has come.
func play(t *testing.T, n *rawNet, s Workload, interval float64) []Client {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if interval > 0 {
		s.Rate = 1e9 / interval
	}
	hosts := make([]*rawHost, len(n.ports))
	ended := make(chan error, len(hosts))
	start := Now()
	for i, p := range n.ports {
		h, err := newRawHost(&Assignment{Plan: Plan{Workload: s, Site: Site{Hosts: len(hosts)}}, Host: i + 1}, p)
		if err != nil {
			t.Fatal(err)
		}
		hosts[i] = h
		go func() {
			ended <- h.Run(ctx, &Schedule{Start: start, Warm: start, End: start + int64(100*time.Millisecond), First: start,
				Interval: interval, Grace: int64(time.Minute)})
		}()
	}
	for _, h := range hosts {
		for !h.Complete() {
			select {
			case <-time.After(time.Millisecond):
			case err := <-ended:
				t.Fatal(err)
			}
		}
	}
	cancel()
	for range hosts {
		<-ended
	}
	reports := make([]Client, len(hosts))
	for i, h := range hosts {
		reports[i] = h.Report()
	}
	n.repairs = hosts[0].repairs
	return reports
}

// wantAll checks that everybody has all that was sent, and returns how much
// that is.
func wantAll(t *testing.T, reports []Client, senders int) (sent uint64) {
	t.Helper()
	for i, r := range reports {
		if (r.Sent > 0) != (i < senders) || r.Order.Damaged > 0 || len(r.Order.Senders) != senders {
			t.Errorf("host %d: %+v", i+1, r)
			continue
		}
		sent += r.Sent
		for s, stream := range r.Order.Senders {
			if stream.Distinct != reports[s].Sent || stream.Chain != reports[s].Order.Senders[s].Chain {
				t.Errorf("host %d has %+v of sender %d, which sent %d, sum %x",
					i+1, stream, s+1, reports[s].Sent, reports[s].Order.Senders[s].Chain)
			}
		}
	}
	return sent
}

func TestEverythingArrives(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, c := range []struct{ hosts, senders, size int }{
		{3, 3, 64}, {3, 1, 0}, {2, 2, 1350}, {3, 2, 8000}, {2, 1, 3 << 20}, {1, 1, 64},
	} {
		for _, interval := range []float64{0, 5e6} {
			t.Run(fmt.Sprintf("%d of %d, %d B, interval %g", c.senders, c.hosts, c.size, interval), func(t *testing.T) {
				reports := play(t, newRawNet(c.hosts), Workload{Subject: Sockets, Senders: c.senders, Size: c.size}, interval)
				sent := wantAll(t, reports, c.senders)
				if want := uint64(20 * c.senders); interval > 0 && sent != want {
					t.Errorf("%d messages, want %d", sent, want)
				}
				own, all := int64(0), int64(0)
				for _, r := range reports {
					own += r.Own.count()
					all += r.All.count()
				}
				if interval > 0 && (own != int64(sent) || all != int64(sent)*int64(c.hosts)) {
					t.Errorf("of %d messages to %d hosts %d and %d were timed", sent, c.hosts, own, all)
				}
			})
		}
	}
}

func TestManyMessagesShareASlot(t *testing.T) {
	reports := play(t, newRawNet(2), Workload{Subject: Sockets, Senders: 2, Size: 64}, 5000)
	if sent := wantAll(t, reports, 2); sent != 2*20_000 || reports[0].Own.count() != 20_000 || reports[1].All.count() != 40_000 {
		t.Errorf("%d messages were sent; %d own and %d of all were timed", sent, reports[0].Own.count(), reports[1].All.count())
	}
}

func TestLostDatagramsAreSentAgain(t *testing.T) {
	t.Parallel()
	for _, interval := range []float64{0, 5e6} {
		n, count, lostFirst := newRawNet(3), 0, false
		n.lose = func(to int, b []byte) bool { // drops the first data of host 1, and every 17th datagram unless its receiver is 1
			var h header
			h.read(b, true)
			if h.kind == kindData && h.from == 1 && to != 1 && !lostFirst {
				lostFirst = true
				return true
			}
			count++
			return to != 1 && count%17 == 0
		}
		wantAll(t, play(t, n, Workload{Subject: Sockets, Senders: 2, Size: 1350}, interval), 2)
		if n.repairs == 0 {
			t.Error("nothing was repaired")
		}
	}
}

// One at a time: no datagram of a message is on its way before all others have
// answered the message before, even when some of that is lost.
func TestPingPongAwaitsItsAnswers(t *testing.T) {
	t.Parallel()
	for _, size := range []int{64, 1350} { // one datagram, and some
		for _, interval := range []float64{0, 2e6} {
			n, count := newRawNet(3), 0
			answered := map[[2]uint16]uint64{} // by whom, to whom: all up to this one
			each := uint64(1)
			if size > datagram {
				each = 3
			}
			n.lose = func(to int, b []byte) bool {
				var h header
				if h.read(b, true); h.kind == kindData {
					for other := uint16(1); other <= 3; other++ {
						if before := (h.number - 1) / each * each; other != h.from && answered[[2]uint16{other, h.from}] < before {
							t.Errorf("datagram %d of host %d before %d was answered by host %d", h.number, h.from, before, other)
						}
					}
				}
				if count++; count%97 == 0 {
					return true
				}
				if to := uint16(to); h.kind == kindAck {
					answered[[2]uint16{h.from, to}] = max(answered[[2]uint16{h.from, to}], h.number)
				}
				return false
			}
			reports := play(t, n, Workload{Subject: PingPong, Senders: 2, Size: size}, interval)
			sent := wantAll(t, reports, 2)
			for _, r := range reports {
				if own := r.Own.count(); own != int64(r.Sent) && r.Sent > 1 { // a sender that is late may send only one message
					t.Errorf("%d of %d were timed", own, r.Sent)
				}
			}
			if slots := uint64(2 * 50); interval > 0 && sent != slots {
				t.Errorf("%d messages at %d slots", sent, slots)
			}
		}
	}
}

// Fifty messages are due in 100 ms, and each takes at least 4 ms, so the last one is at least 100 ms overdue.
func TestPingPongCountsFromWhenAMessageWasDue(t *testing.T) {
	t.Parallel()
	n := newRawNet(2)
	n.lose = func(int, []byte) bool {
		time.Sleep(2 * time.Millisecond)
		return false
	}
	own := play(t, n, Workload{Subject: PingPong, Senders: 1, Size: 64}, 2e6)[0].Own
	if own.count() != 50 || own[len(own)-1][0] < int64(100*time.Millisecond) {
		t.Errorf("latencies and their counts: %v", own)
	}
}

func TestDamageIsFound(t *testing.T) {
	n, damaged := newRawNet(2), false
	n.lose = func(to int, b []byte) bool {
		if to == 2 && !damaged && len(b) > headerBytes {
			damaged = true
			b[len(b)-1] ^= 1
			p := n.ports[to-1]
			p.queue = append(p.queue, batch.Received{Bytes: make([]byte, batch.RuntBytes), From: address(1)}) // ends a train, and is not damage
		}
		return false
	}
	if reports := play(t, n, Workload{Subject: Sockets, Senders: 1, Size: 64}, 5e6); reports[1].Order.Damaged != 1 || reports[1].Order.Senders[0].Distinct != reports[0].Sent {
		t.Errorf("%+v", reports)
	}
}

func TestPassReceivesAllThatWaitsUpToTheWindows(t *testing.T) {
	p := newRawNet(2).ports[0]
	h, err := newRawHost(&Assignment{Plan: Plan{Workload: Workload{Subject: Sockets, Senders: 2, Size: 64}, Site: Site{Hosts: 2}}, Host: 1}, p)
	testenv.Must(t, err)
	h.t = &Schedule{}
	h.over = true
	windows := 2 * int(h.window)
	for waiting, left := range map[int]int{windows - 1: 0, 3 * windows: 2 * windows} {
		p.queue = make([]batch.Received, waiting)
		if _, err := h.pass(make([]batch.Received, 2)); err != nil || len(p.queue) != left {
			t.Errorf("%d of %d arrivals are left, want %d; the error is %v", len(p.queue), waiting, left, err)
		}
	}
}
