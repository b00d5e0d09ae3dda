package reach

import (
	"bytes"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"stampede/batch"
	"stampede/sock"
)

// world has several hosts on a network without delay.
type world struct {
	t      *testing.T
	runs   []*run
	cables []*cable
	// Drop reports whether a train is lost. If it is nil, none is.
	Drop func(from, to int, multicast bool, train *batch.Train) bool
}

// cable is the network as one host sees it.
type cable struct {
	w     *world
	i     int
	facts sock.Info
	queue []batch.Received
}

func newWorld(t *testing.T, hosts int, multicast bool) *world {
	w := &world{t: t}
	var addresses []netip.AddrPort
	for i := range hosts {
		addresses = append(addresses, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i + 1)}), 5500))
	}
	for i := range hosts {
		n := &cable{w: w, i: i, facts: sock.Info{
			Local: addresses[i], Multicast: multicast, DatagramBytes: 1472, MaxSegments: 64, MaxTrainBytes: 65000,
		}}
		c := Config{Network: n, Cluster: 1, Name: fmt.Sprint("h", i+1)}
		if !multicast {
			c.Peers = addresses
		}
		w.cables = append(w.cables, n)
		w.runs = append(w.runs, newRun(c, uint64(1000+i), 0, n.facts))
	}
	return w
}

func (n *cable) Info() sock.Info          { return n.facts }
func (n *cable) Stats() sock.Stats        { return sock.Stats{} }
func (n *cable) Wait(time.Duration) error { return nil }

func (n *cable) Send(b *batch.SendBatch) error {
	for i := range b.Trains {
		train := &b.Trains[i]
		for to, other := range n.w.cables {
			multicast := !train.To.IsValid()
			if other == n || !multicast && other.facts.Local != train.To || n.w.Drop != nil && n.w.Drop(n.i, to, multicast, train) {
				continue
			}
			other.queue = append(other.queue, batch.Received{
				Bytes: bytes.Join(b.Iov(train), nil), SegmentBytes: train.SegmentBytes, From: n.facts.Local,
			})
		}
	}
	return nil
}

func (n *cable) Receive(dst []batch.Received) (int, error) {
	got := copy(dst, n.queue)
	n.queue = n.queue[got:]
	return got, nil
}

// receive lets a run take what has arrived.
func receive(r *run) (more bool, err error) {
	return (&test{network: r.Network, runs: []*run{r}, arrivals: make([]batch.Received, 64)}).receive(r.now)
}

// rounds lets every host send probes and receive, n times.
func (w *world) rounds(n int) {
	for range n {
		for _, r := range w.runs {
			r.now += int64(interval)
			if err := r.probe(); err != nil {
				w.t.Fatal(err)
			}
		}
		for range 3 { // answers too
			for _, r := range w.runs {
				for more := true; more; {
					var err error
					if more, err = receive(r); err != nil {
						w.t.Fatal(err)
					}
				}
			}
		}
	}
}
