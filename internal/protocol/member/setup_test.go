package member

import (
	"net/netip"

	"stampede/batch"
	"stampede/order"
	"stampede/wire"
)

// What tests of single parts need: a processor, a configuration, and messages to send in it.

var (
	here  = netip.MustParseAddrPort("10.0.0.1:7000")
	there = netip.MustParseAddrPort("10.0.0.2:7000")
)

// newProcessor returns a processor that has not done anything yet. Its parts know each other.
func newProcessor() *Machine {
	return New(Config{Self: wire.Member{ID: 1, Incarnation: 5}, Addresses: []netip.AddrPort{here}, Datagram: 1400, MaxMessage: 1 << 16, Window: 100, History: 100}, nil, 1)
}

func newSlab() *batch.Slab { return batch.NewSlab(batch.NewArena(make([]byte, 1<<20))) }

func newMemory() *order.Memory {
	return &order.Memory{Arrivals: newSlab(), Control: newSlab(), Pool: batch.NewPool(make([]byte, 1<<16), 1<<16), Decoder: new(wire.Decoder)}
}

// configurationOfTwo returns a configuration of the processors 1 and 2, as 1 has it. 1 is the
// sequencer.
func configurationOfTwo(epoch uint64, mem *order.Memory) configuration {
	id := wire.ConfigID{Epoch: epoch, Rep: 1, RepIncarnation: 5}
	return configuration{id: id, seen: id, salts: make([]wire.Salt, 2), addresses: []netip.AddrPort{there}, session: order.New(order.Config{
		ID: id, Members: []wire.Member{{ID: 1, Incarnation: 5}, {ID: 2, Incarnation: 5}}, Addresses: []netip.AddrPort{here, there},
		Datagram: 1000, MaxMessage: 1 << 10, Window: 1000, History: 500,
	}, mem, 1)}
}

// queue is a Source of datagrams.
type queue []batch.Datagram

// queueOf returns a queue with a datagram for each of the frames.
func queueOf(frames ...[]byte) *queue {
	q, slab := new(queue), newSlab()
	for _, f := range frames {
		b, chunk := slab.Copy(append(make([]byte, wire.HeaderBytes), f...))
		*q = append(*q, batch.Datagram{Bytes: b, Chunk: chunk})
	}
	return q
}

func (q *queue) Take(dst []batch.Datagram) (n, backlog int) {
	n = copy(dst, *q)
	*q = (*q)[n:]
	return n, len(*q)
}
func (*queue) Repack(int)      {}
func (*queue) Profile() []byte { return nil }

// message returns the frame of a message.
func message(g wire.Guarantee, text string) []byte {
	return append(wire.AppendInline(nil, g, 0, 0, len(text)), text...)
}
