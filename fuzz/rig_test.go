package fuzz

import (
	"net/netip"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

const (
	cluster  = 5
	datagram = 600
	members  = 3
	arena    = 4 * batch.ChunkBytes
)

// rig is one of three processors. It is driven like a processor of the product.
type rig struct {
	t       testing.TB
	m       *core.Core
	id      wire.ProcessorID
	now     int64
	mem     *order.Memory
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
	r.mem = &order.Memory{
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
	}}, r.mem, r.now)
	return r
}

// arrive gives one datagram to the processor.
func (r *rig) arrive(b []byte, from wire.ProcessorID) {
	r.m.Receive(r.now, []batch.Received{{Bytes: b, From: address(from)}})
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
