package order

import (
	"testing"

	"stampede/batch"
	"stampede/wire"
)

// The summary of a datagram names only the sets with low ids. For others, its frames must be read.
func TestMessageToAnUnknownSetIsDroppedAmongOthers(t *testing.T) {
	for _, unknown := range []uint16{7, 31, 32, 700} {
		w := newWorld(t, 2, shape{})
		w.nodes[0].send(wire.Agreed, []byte("before"))
		w.nodes[0].packer.Append(&batch.Message{Guarantee: wire.Agreed, Set: unknown}, [][]byte{[]byte("lost")})
		w.nodes[0].send(wire.Agreed, []byte("after"))
		w.within(1_000_000_000)
		for _, n := range w.nodes {
			if n.s.Counters.Invalid != 1 || len(n.got) != 2 {
				t.Errorf("set %d, member %d: %d invalid messages and %d delivered, want 1 and 2", unknown, n.i, n.s.Counters.Invalid, len(n.got))
			}
		}
	}
}
