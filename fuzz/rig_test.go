package fuzz

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

const (
	cluster    = 5
	datagram   = 600
	maxMessage = 8 << 10
	members    = 3
	arena      = 4 * batch.ChunkBytes // each of a rig's, small: a rig is made for every input
	// sendLimit is the largest number of datagrams that one step may send,
	// whatever was received. Repairs have a limit, and new datagrams need
	// credit.
	sendLimit = 512
)

// rig is one of three processors. It is driven like a processor of the product.
type rig struct {
	t       testing.TB
	m       *core.Core
	id      wire.ProcessorID
	now     int64
	config  uint64 // if it is not 0: the configuration that datagrams of a script name
	arrived *batch.Arena
	packer  *batch.Packer
	out     *batch.SendBatch
	given   uint64 // deliveries, all given back
	got     int    // messages in them
}

// queue is the send queue of the processor.
type queue struct{ p *batch.Packer }

func (q queue) Take(dst []batch.Datagram) (n, backlog int) {
	for ; n < len(dst) && q.p.Backlog() > 0; n++ {
		dst[n] = q.p.Pop()
	}
	return n, q.p.Backlog()
}

// Repack does nothing, because only received datagrams are fuzzed.
func (q queue) Repack(int) {}

func (q queue) Profile() []byte { return nil }

func address(id wire.ProcessorID) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(id))
}

func newRig(t testing.TB, id wire.ProcessorID) *rig {
	r := &rig{t: t, id: id, now: 1}
	r.arrived = batch.NewArena(make([]byte, arena))
	r.packer = batch.NewPacker(batch.PackerConfig{
		DatagramBytes: datagram, MaxMessage: maxMessage, Compress: wire.CodecS2,
	}, batch.NewArena(make([]byte, arena)))
	if err := r.packer.Announce(0, []wire.Group{{0}}); err != nil {
		t.Fatal(err)
	}
	mem := &order.Memory{
		Arrivals: batch.NewSlab(r.arrived),
		Control:  batch.NewSlab(batch.NewArena(make([]byte, arena))),
		Pool:     batch.NewPool(make([]byte, arena), 2*maxMessage),
		Decoder:  new(wire.Decoder),
	}
	r.m = core.New(core.Config{Member: member.Config{
		NoCheck: true, // the fuzzer need not find a CRC
		Self:    wire.Member{ID: id, Incarnation: uint64(id) * 100},
		Cluster: cluster, Expect: []wire.ProcessorID{1, 2, 3}, StartTogether: true,
		Datagram: datagram, MaxMessage: maxMessage, Window: 64, History: 192,
		Addresses: []netip.AddrPort{address(id)}, JoinInterval: 4_000_000,
	}}, mem, r.now)
	return r
}

// arrive gives one datagram to the processor.
func (r *rig) arrive(b []byte, from wire.ProcessorID) {
	r.m.Receive(r.now, []batch.Received{{Bytes: b, From: address(from)}})
}

// refused returns the number of datagrams that the processor found invalid.
func (r *rig) refused() (n int) {
	for v, count := range r.m.Stats.Verdicts {
		if wire.Verdict(v) != wire.OK {
			n += int(count)
		}
	}
	return n
}

// submit sends a message.
func (r *rig) submit(g wire.Guarantee, n int, keys []wire.Group) {
	m := batch.Message{Guarantee: g, Keys: keys}
	if _, err := r.packer.Append(&m, [][]byte{make([]byte, n)}); err != nil && err != batch.ErrFull {
		r.t.Fatal(err)
	}
}

// step runs one pass.
func (r *rig) step() {
	r.out, _ = r.m.Step(r.now, core.Input{Queue: queue{r.packer}, ReleasedDeliveries: r.given})
	sent := 0
	for i := range r.out.Trains {
		sent += r.out.Trains[i].Count
	}
	if sent > sendLimit {
		r.t.Fatalf("one step sent %d datagrams", sent)
	}
	for {
		change, deliveries := r.m.Next()
		if change == nil && len(deliveries) == 0 {
			break
		}
		for i := range deliveries {
			r.take(&deliveries[i])
		}
		r.given += uint64(len(deliveries))
	}
	r.m.Problems()
	for _, d := range r.m.Returned() {
		r.packer.Release(&d)
	}
}

// take checks that the groups of all messages are known.
func (r *rig) take(d *order.Delivery) {
	for f := range d.Messages {
		switch {
		case f.Inline && int(f.Set)*wire.GroupBytes > len(f.Body):
			r.t.Fatalf("delivered a message of %d bytes that is to begin with %d keys", len(f.Body), f.Set)
		case !f.Inline && (int(f.Set) >= len(d.Sets) || d.Sets[f.Set] == nil):
			r.t.Fatalf("delivered a message to the group set %d, which its sender has not announced", f.Set)
		}
		r.got++
	}
}

// recorded is a datagram that one processor has received.
type recorded struct {
	wait int64 // since the one before
	from wire.ProcessorID
	b    []byte
}

// converse lets three processors form a configuration and exchange messages of
// all kinds, with some loss. It returns the datagrams that the processor "to"
// has received. They depend only on the seed.
func converse(t testing.TB, to wire.ProcessorID, seed uint64) (tape []recorded) {
	rng := rand.New(rand.NewPCG(seed, 1))
	rigs := []*rig{newRig(t, 1), newRig(t, 2), newRig(t, 3)}
	last := int64(1)
	for range 150 {
		for _, from := range rigs {
			from.now += 1_000_000
			if from.m.Session() != nil && rng.IntN(3) == 0 {
				from.talk(rng)
			}
			from.step()
			for i := range from.out.Trains {
				tr := &from.out.Trains[i]
				for k := range tr.Count {
					b := bytes.Join(from.out.Datagram(tr, k, nil), nil)
					for _, dst := range rigs {
						if dst == from || tr.To.IsValid() && tr.To != address(dst.id) || rng.IntN(10) == 0 {
							continue
						}
						if dst.id == to {
							tape = append(tape, recorded{from.now - last, from.id, b})
							last = from.now
						}
						dst.arrive(b, from.id)
					}
				}
			}
		}
	}
	for _, r := range rigs {
		if r.got == 0 || r.refused() > 0 {
			t.Fatalf("seed %d: processor %d delivered %d messages, refused %d datagrams", seed, r.id, r.got, r.refused())
		}
	}
	return tape
}

// talk sends a random message.
func (r *rig) talk(rng *rand.Rand) {
	g := wire.Guarantee(rng.IntN(4))
	switch rng.IntN(4) {
	case 0:
		r.submit(g, rng.IntN(100), nil)
	case 1:
		r.submit(g, 500+rng.IntN(1500), nil)
	case 2:
		r.submit(g, rng.IntN(300), []wire.Group{{1}, {2}})
	case 3:
		id := uint16(1 + rng.IntN(3))
		if err := r.packer.Announce(id, []wire.Group{{byte(id)}}); err != nil {
			r.t.Fatal(err)
		}
	}
}
