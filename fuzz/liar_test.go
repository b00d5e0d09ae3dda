package fuzz

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"runtime"
	"testing"

	"stampede/batch"
	"stampede/internal/protocol/core"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

// group is three processors that form a configuration. One of them, or somebody in its name,
// also sends what it should not.
type group struct {
	t     testing.TB
	now   int64
	links int
	nodes [members]*node
}

type node struct {
	*core.Core
	id       wire.ProcessorID
	queue    *core.Queue
	released uint64
	marks    [members]byte // by sender: the last mark that was delivered
}

const tick = 2_000_000 // ns between two passes of a processor

// addressOn returns the address of a processor on a link.
func addressOn(link uint8, id wire.ProcessorID) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, link, 0, 1}), address(id).Port())
}

func newGroup(t testing.TB, links int) *group {
	g := &group{t: t, now: 1, links: links}
	slab := func() *batch.Slab { return batch.NewSlab(batch.NewArena(make([]byte, arena))) }
	for i := range g.nodes {
		id := wire.ProcessorID(i + 1)
		packing := batch.PackerConfig{DatagramBytes: datagram, MaxMessage: maxMessage, QueueBytes: arena}
		q, err := core.NewQueue(packing, batch.NewArena(make([]byte, batch.QueueMemory(packing)+arena)))
		if err != nil {
			t.Fatal(err)
		}
		c := core.New(core.Config{Member: member.Config{
			NoCheck: true, Self: wire.Member{ID: id, Incarnation: uint64(id) * 100},
			Cluster: cluster, Expect: []wire.ProcessorID{1, 2, 3}, StartTogether: true, Datagram: datagram, MaxMessage: maxMessage,
			Window: 64, History: 192, Addresses: []netip.AddrPort{addressOn(0, id), addressOn(1, id)}[:links],
		}}, &order.Memory{
			Arrivals: slab(), Control: slab(), Pool: batch.NewPool(make([]byte, arena), 2*maxMessage), Decoder: new(wire.Decoder),
		}, g.now)
		g.nodes[i] = &node{Core: c, id: id, queue: q}
	}
	return g
}

// round lets each processor do a pass.
func (g *group) round() {
	g.now += tick
	for _, n := range g.nodes {
		out, _ := n.Step(g.now, core.Input{Queue: n.queue, ReleasedDeliveries: n.released})
		for i := range out.Trains {
			t := &out.Trains[i]
			for k := range t.Count {
				g.send(n.id, t.Link, t.To, bytes.Join(out.Datagram(t, k, nil), nil))
			}
		}
		n.deliver()
	}
}

// send carries a datagram on a link, from the address of a processor to another one, or to all others.
func (g *group) send(from wire.ProcessorID, link uint8, to netip.AddrPort, b []byte) {
	for _, n := range g.nodes {
		if n.id != from && (!to.IsValid() || to == addressOn(link, n.id)) {
			n.Receive(g.now, []batch.Received{{Bytes: bytes.Clone(b), From: addressOn(link, from), Link: link}})
		}
	}
}

// deliver notes the marks that are delivered.
func (n *node) deliver() {
	for {
		change, deliveries := n.Next()
		if change == nil && len(deliveries) == 0 {
			break
		}
		for i := range deliveries {
			for f := range deliveries[i].Messages {
				if b := f.Body; len(b) == 6 && string(b[:4]) == "mark" && int(b[4]) < members {
					n.marks[b[4]] = b[5]
				}
			}
		}
		n.released += uint64(len(deliveries))
	}
	n.queue.Release(n.Returned(), nil)
	n.Problems()
}

// together lets the group run until all are in one configuration and each has delivered a new
// message of each. It returns false if that takes more than 3 s.
func (g *group) together() bool {
	const limit = 3_000_000_000 / tick
	mark := byte(0)
	for i := range limit {
		if i%50 == 0 { // a message that was sent earlier may be lost with its configuration
			mark++
			for k, n := range g.nodes {
				m := batch.Message{Guarantee: wire.Safe, Keys: []wire.Group{{1}}}
				n.queue.Append(&m, [][]byte{{'m', 'a', 'r', 'k', byte(k), mark}})
			}
		}
		g.round()
		if g.agrees(mark) {
			return true
		}
	}
	return false
}

func (g *group) agrees(mark byte) bool {
	for _, n := range g.nodes {
		s := n.Session()
		if s == nil || len(s.Members()) != members || s.Tag() != g.nodes[0].Session().Tag() || n.marks != [members]byte{mark, mark, mark} {
			return false
		}
	}
	return true
}

// lie sends the records of a script (see appendRecord) in the name of any processor. Bits 0 to 2 of op select the
// processors that receive a record, and bit 6 of wait the link. lie sets the length, the cluster and the
// configuration, because the fuzzer could hardly guess them.
func (g *group) lie(script []byte) {
	for len(script) >= recordBytes {
		op := script[0]
		wait, n := binary.LittleEndian.Uint16(script[1:]), int(binary.LittleEndian.Uint16(script[3:]))
		script = script[recordBytes:]
		b := bytes.Clone(script[:min(n, len(script))])
		script = script[len(b):]
		for range wait % 64 {
			g.round()
		}
		if len(b) < wire.HeaderBytes {
			continue
		}
		b = bendBy(op/8, b)
		var h wire.Header
		wire.ReadHeader(b, &h)
		h.Length, h.Cluster, h.Flags = uint16(len(b)), cluster, 0
		h.Sender = 1 + (h.Sender-1)%members
		if s := g.nodes[0].Session(); s != nil && h.Config != 0 {
			h.Config = s.Tag()
		}
		wire.PutHeader(b, &h)
		show(g.t, b)
		for i, to := range g.nodes {
			if op>>i&1 != 0 && to.id != h.Sender {
				link := uint8(int(wait/64) % g.links)
				g.send(h.Sender, link, addressOn(link, to.id), b)
			}
		}
	}
}

// Whatever one of three processors says, the group delivers again within 3 s, and needs no
// more memory for it than a bound.
func FuzzLiar(f *testing.F) {
	for _, b := range liarDatagrams(f) {
		f.Add(wire.Kind(b[1]) == wire.KindHello || wire.Kind(b[1]) == wire.KindJoin, appendRecord(nil, 7, 0, b))
	}
	f.Fuzz(func(t *testing.T, twoLinks bool, script []byte) {
		script = script[:min(len(script), 4<<10)]
		links := 1
		if twoLinks {
			links = 2
		}
		g := newGroup(t, links)
		if !g.together() {
			t.Fatal("the group does not deliver without a lie")
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		g.lie(script)
		for range 500_000_000 / tick { // more than the failure timeout, so that harm shows
			g.round()
		}
		if !g.together() {
			for _, n := range g.nodes {
				t.Errorf("processor %d is in a configuration of %v, with marks %v", n.id, n.Session().Members(), n.marks)
			}
		}
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 64<<20 {
			t.Errorf("%d bytes were allocated", n)
		}
	})
}
