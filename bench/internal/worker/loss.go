package worker

import (
	"math/rand/v2"
	"sync/atomic"

	"stampede/batch"
	"stampede/sock"
)

// lossy is a network that loses some of the datagrams that arrive, one by one, as a wire
// does, also in the middle of a train. A lost datagram keeps its place, but consists of zeros,
// which a processor ignores.
type lossy struct {
	*sock.Socket
	receive func([]batch.Received) (int, error) // the socket's Receive; tests replace it
	share   float64                             // probability that an arriving datagram is dropped, 0 to 1
	chance  *rand.Rand
	dropped atomic.Uint64 // number of datagrams that were dropped on purpose
}

// newLossy loses a percentage of what n receives. Hosts with the same seed lose different
// datagrams.
func newLossy(n *sock.Socket, percent float64, seed uint64, host int) *lossy {
	return &lossy{Socket: n, receive: n.Receive, share: percent / 100, chance: rand.New(rand.NewPCG(seed, uint64(host)))}
}

func (l *lossy) Receive(dst []batch.Received) (int, error) {
	n, err := l.receive(dst)
	for i := range dst[:n] {
		for rest := dst[i].Bytes; len(rest) > 0; {
			var datagram []byte
			datagram, rest = dst[i].Next(rest)
			if l.chance.Float64() < l.share {
				clear(datagram)
				l.dropped.Add(1)
			}
		}
	}
	return n, err
}
