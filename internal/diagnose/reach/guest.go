package reach

import (
	"math/rand/v2"
	"time"

	"stampede/batch"
	"stampede/internal/diagnose/probe"
	"stampede/sock"
)

// Guest is the socket of a processor, which can go on while others test the network. It takes part in their
// tests, so that they use the ports of the cluster. The processor does not see the datagrams of a test.
//
// Everybody can send such datagrams, from any address. So a guest only answers them, with nothing longer, until one
// shows that its sender has received an answer.
type Guest struct {
	*sock.Socket
	config    Config
	id        uint64
	begun     time.Time
	test      *test // state of the reachability test that another host has started; nil while there is none
	next      int64
	lastHeard int64 // time in ns at which the test began, or a verified host last sent a test datagram to this host
	taken     int   // number of test packets received since the last round of probes, counted to limit the work
}

const (
	// guestTimeout is the time without datagrams of a test after which a guest regards the test as over.
	guestTimeout = int64(time.Second)
	// guestLimit is the number of datagrams that a guest reads in one round, so that a flood of them does not hold
	// up the processor. A host sends some 20.
	guestLimit = 1024
)

// NewGuest returns a socket that takes part in tests of a cluster.
func NewGuest(s *sock.Socket, cluster, name string) *Guest {
	return &Guest{Socket: s, config: Config{Network: s, Cluster: ClusterNumber(cluster), Name: name}, id: rand.Uint64(), begun: time.Now()}
}

// Concurrent tells package evs that Send may run during a Wait: only Receive and Wait use the guest's state.
func (g *Guest) Concurrent() {}

// Receive implements the method of evs.Network.
func (g *Guest) Receive(dst []batch.Received) (int, error) {
	n, err := g.Socket.Receive(dst)
	kept := 0
	for i := range dst[:n] {
		if b := dst[i].Bytes; !probe.Is(b) {
			if kept < i {
				dst[kept] = dst[i]
			}
			kept++
		} else if err == nil {
			err = g.take(&dst[i])
		}
	}
	if g.test != nil && err == nil {
		err = g.probe()
	}
	return kept, err
}

// Wait implements the method of evs.Network.
func (g *Guest) Wait(d time.Duration) error {
	if g.test != nil {
		if rest := time.Duration(max(0, g.next-g.now())); d < 0 || d > rest {
			d = rest
		}
	}
	return g.Socket.Wait(d)
}

func (g *Guest) now() int64 { return int64(time.Since(g.begun)) + 1 }

func (g *Guest) take(a *batch.Received) error {
	if g.taken++; g.taken > guestLimit {
		return nil
	}
	now := g.now()
	if g.test == nil {
		g.test = newTest(g.config, g.id, true)
		g.lastHeard, g.next = now, now
	}
	r := g.test.runOn(a.Link)
	if r == nil {
		return nil
	}
	r.now = now
	answered := r.counters.Answered
	err := r.take(a)
	if r.counters.Answered > answered {
		g.lastHeard = now
	}
	return err
}

// probe sends the next probes when they are due, and ends the test after guestTimeout.
func (g *Guest) probe() error {
	now := g.now()
	if now < g.next {
		return nil
	}
	if now > g.lastHeard+guestTimeout {
		g.test, g.taken = nil, 0
		return nil
	}
	g.taken = 0
	g.next = now + int64(interval) + rand.Int64N(int64(jitter))
	return g.test.each(now, (*run).probe)
}

// known returns the hosts to send to. A guest sends only to those that have echoed its challenge.
func (r *run) known() (all []*peer) {
	for _, h := range r.order {
		if !r.guest || h.answers {
			all = append(all, h)
		}
	}
	return all
}
