package order

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

var (
	seeds     = flag.Int("seeds", 0, "random worlds per test; 0 means 6, and 40 with "+testenv.LongTests+"=1")
	firstSeed = flag.Uint64("seed", 1, "first seed")
)

// randomWorlds runs a test in n random worlds for each of seeds.
func randomWorlds(t *testing.T, n int, test func(t *testing.T, seed uint64)) {
	switch {
	case *seeds > 0:
		n *= *seeds
	case os.Getenv(testenv.LongTests) == "1":
		n *= 40
	default:
		n *= 6
	}
	for i := range n {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { test(t, seed) })
	}
}

// TestGuarantees floods worlds drawn from seeds with messages of all four
// guarantees and all sizes, through loss, duplication and reordering.
func TestGuarantees(t *testing.T) { randomWorlds(t, 1, randomWorld) }

func randomWorld(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 1))
	sh := shape{members: 1 + r.IntN(5), datagram: 256 + r.IntN(1200), window: 4 + r.IntN(200), history: 8 << r.IntN(6)}
	if r.IntN(8) == 0 {
		sh.members = 9 + r.IntN(4) // a crowd acknowledges to its sequencer only
	}
	if r.IntN(2) == 0 {
		sh.heartbeat = hour // no delivery may wait for one
	}
	if r.IntN(4) == 0 {
		sh.compress = wire.CodecS2 + wire.Codec(r.IntN(2))
	}
	w := newWorld(t, seed, sh)
	w.fault = fault{loss: float64(r.IntN(4)) * 0.07, duplicate: float64(r.IntN(2)) * 0.1, reorder: float64(r.IntN(3)) * 0.1, delay: 20_000 + r.Int64N(1_000_000)}
	if sh.members > 6 {
		w.fault.loss /= 2
	}
	only := wire.Guarantee(r.IntN(8)) // half of the worlds have one guarantee only
	for range 3 + r.IntN(10) {
		for _, n := range w.nodes {
			if n.asleep = r.IntN(5) == 0; !n.asleep {
				n.due = true
			}
			n.randomMessages(only)
			if r.IntN(4) == 0 { // the sequencer, whoever it is, hands off
				n.s.HandOff(wire.ProcessorID(10 * (1 + r.IntN(sh.members))))
			}
		}
		w.run(r.Int64N(3_000_000), nil)
	}
	for _, n := range w.nodes {
		n.asleep, n.due = false, true
	}
	w.within(60_000_000_000)
	if sh.heartbeat > 0 {
		return // the last acknowledgement may be lost, and only a heartbeat would repeat it
	}
	if !w.run(10_000_000_000, w.settled) {
		w.stuck()
	}
	w.judgeMemory()
}

// judgeMemory checks that all memory is free when everything is stable and
// released.
func (w *world) judgeMemory() {
	w.t.Helper()
	for _, n := range w.nodes {
		n.s.mem.Arrivals.Close()
		n.s.mem.Control.Close()
		n.packer.Close()
		p := n.s.mem.Pool
		if n.arena.Free() != n.arena.Len() || n.packs.Free() != n.packs.Len() || p.Free() != p.Len() {
			w.t.Fatalf("member %d keeps %d arrival chunks, %d own, %d bytes of the pool", n.i,
				n.arena.Len()-n.arena.Free(), n.packs.Len()-n.packs.Free(), p.Len()-p.Free())
		}
		if n.lent != 0 {
			w.t.Fatalf("%d messages that member %d lent are not given back", n.lent, n.i)
		}
	}
}

func (n *node) randomMessages(only wire.Guarantee) {
	r := n.w.rng
	for range r.IntN(40) {
		g := wire.Guarantee(r.IntN(4))
		if only < 4 {
			g = only
		}
		size := r.IntN(200)
		switch r.IntN(20) {
		case 0:
			size = r.IntN(60_000)
		case 1:
			size = 0
		case 2, 3:
			size = r.IntN(3000)
		}
		b := payload(size, r.Uint64())
		if r.IntN(3) == 0 {
			clear(b[:size/2]) // something to compress
		}
		var keys []wire.Group
		for range r.IntN(8) - 5 {
			keys = append(keys, wire.Group{byte(r.IntN(256))})
		}
		switch r.IntN(6) {
		case 0:
			n.lend(g, b)
		case 1:
			n.sendToSet(g, b)
		default:
			n.send(g, b, keys...)
		}
	}
}

func (n *node) lend(g wire.Guarantee, b []byte) {
	var loan batch.Loan
	cut := n.w.rng.IntN(len(b) + 1)
	number, err := n.packer.Lend(&batch.Message{Guarantee: g}, [][]byte{b[:cut], b[cut:]}, &loan)
	if loan.Outstanding() > 0 {
		n.lent++
	}
	n.accepted(number, err, sent{g, b, n.plain()})
}

// sendToSet sends to an announced group set, and sometimes announces a new one
// before.
func (n *node) sendToSet(g wire.Guarantee, b []byte) {
	r := n.w.rng
	keys := func(id uint16) (k []wire.Group) {
		for i := range 1 + int(id)%60 {
			k = append(k, wire.Group{byte(n.i), byte(id), byte(i)})
		}
		return k
	}
	if n.sets < 2 || r.IntN(10) == 0 {
		n.announce(keys(n.sets))
	}
	id := 1 + uint16(r.IntN(int(n.sets-1)))
	number, err := n.packer.Append(&batch.Message{Guarantee: g, Set: id}, [][]byte{b})
	n.accepted(number, err, sent{g, b, keys(id)})
}

// settled reports whether everything is stable and released at all members.
func (w *world) settled() bool {
	for _, n := range w.nodes {
		s := n.s
		if s.freed != s.aru || s.freed != w.nodes[0].s.freed || s.sender.releasedMark.seq != s.sender.next-1 {
			return false
		}
	}
	return true
}

// oneByOne gives one datagram in each step.
type oneByOne struct{ queue }

func (q oneByOne) Take(dst []batch.Datagram) (n, backlog int) {
	return q.queue.Take(dst[:min(len(dst), 1)])
}

// TestStampsBetweenFragments: the sequencer sends a message in fragments, and stamps between them.
// Another member delivers this UNORDERED message as soon as it has all fragments, although an
// earlier datagram is missing.
func TestStampsBetweenFragments(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.chat(1)
	w.run(10_000_000, nil)
	sequencer := w.nodes[0]
	sequencer.source = oneByOne{queue{sequencer.packer}}
	lost := sequencer.s.sender.next
	w.fault.cut = func(_, to int, h *wire.Header) bool {
		return to == 1 && h.Kind == wire.KindStream && h.Seq == lost && h.Sender == 10
	}
	sequencer.send(wire.Agreed, make([]byte, 500))
	message := name{0, sequencer.send(wire.Unordered, make([]byte, 2000))}
	stamps := sequencer.s.Counters.SentStamps
	for range 10 {
		w.nodes[2].send(wire.Agreed, make([]byte, 100))
		sequencer.due = true
		w.run(300_000, nil)
	}
	if sequencer.s.Counters.SentStamps < stamps+5 || !w.nodes[1].seen[message] {
		t.Errorf("%d stamps; the message was delivered: %v", sequencer.s.Counters.SentStamps-stamps, w.nodes[1].seen[message])
	}
	w.fault.cut = nil
	w.within(1_000_000_000)
}
