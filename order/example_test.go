package order_test

import (
	"bytes"
	"fmt"
	"log"
	"net/netip"

	"stampede/batch"
	"stampede/order"
	"stampede/wire"
)

// node is a member with its send queue and its application.
type node struct {
	*order.Session
	address  netip.AddrPort
	queue    *batch.Queue
	released uint64
	seen     []string
}

func newNode(c order.Config, now int64) *node {
	if err := c.Check(); err != nil {
		log.Fatal(err)
	}
	arena := func(bytes int) *batch.Arena { return batch.NewArena(make([]byte, bytes)) }
	history := 2 * c.History * c.Datagram // bytes for one member
	packing := batch.PackerConfig{DatagramBytes: c.Datagram, MaxMessage: 1000, QueueBytes: 64 << 10}
	queue, err := batch.NewQueue(packing, arena(batch.QueueMemory(packing)+history))
	if err != nil {
		log.Fatal(err)
	}
	memory := &order.Memory{
		Arrivals: batch.NewSlab(arena(len(c.Members) * history)), Control: batch.NewSlab(arena(history)),
		Pool:    batch.NewPool(make([]byte, 2*len(c.Members)*int(c.MaxMessage)), int(c.MaxMessage)),
		Decoder: new(wire.Decoder),
	}
	return &node{Session: order.New(c, memory, now), address: c.Addresses[c.Self], queue: queue}
}

// say queues a message. Each message needs a group.
func (n *node) say(text string) {
	m := batch.Message{Guarantee: wire.Agreed, Keys: []wire.Group{{1}}}
	if _, err := n.queue.Append(&m, [][]byte{[]byte(text)}); err != nil {
		log.Fatal(err)
	}
}

// send carries the datagrams in out to those of the receivers that they are for.
func (n *node) send(now int64, out *batch.SendBatch, receivers []*node) {
	var validator wire.Validator
	for i := range out.Trains {
		t := &out.Trains[i]
		for k := range t.Count {
			b := bytes.Join(out.Datagram(t, k, nil), nil)
			for _, r := range receivers {
				var h wire.Header
				if r != n && (!t.To.IsValid() || t.To == r.address) && validator.Check(b, &h) == wire.OK {
					r.Receive(now, &h, b, n.address, nil)
				}
			}
		}
	}
}

// take gives deliveries to the application, and then frees what is no longer needed.
func (n *node) take(deliveries []order.Delivery) {
	for i := range deliveries {
		for f := range deliveries[i].Messages {
			n.seen = append(n.seen, string(f.Payload()))
		}
	}
	n.released += uint64(len(deliveries))
	n.Release(n.released)
	for _, d := range n.Returned() {
		n.queue.Release(&d)
	}
}

// Three sessions run in virtual time. The last datagram of member 3 reaches only member 1, and then
// 3 crashes. The other two end the configuration, and have delivered the same.
func Example() {
	c := order.Config{
		ID:       wire.ConfigID{Epoch: 1, Rep: 1},
		Members:  []wire.Member{{ID: 1}, {ID: 2}, {ID: 3}},
		Datagram: 1400, MaxMessage: 64 << 10, Window: 64, History: 256,
	}
	for _, m := range c.Members {
		c.Addresses = append(c.Addresses, netip.AddrPortFrom(netip.IPv6Loopback(), uint16(m.ID)))
	}
	const ms = 1_000_000
	now := int64(ms)
	var nodes []*node
	for c.Self = range c.Members {
		n := newNode(c, now)
		n.say(fmt.Sprint("hello from ", c.Members[c.Self].ID))
		nodes = append(nodes, n)
	}
	pass := func(n *node, receivers []*node) {
		var out batch.SendBatch
		n.Step(now, n.queue, &out)
		n.send(now, &out, receivers)
		n.take(n.Deliver())
	}
	for ; now < 10*ms; now += ms { // a real driver waits for an arrival or the Deadline
		for _, n := range nodes {
			pass(n, nodes)
		}
	}
	nodes[2].say("last words of 3")
	pass(nodes[2], nodes[:1])
	pass(nodes[0], nodes[:2]) // 1 delivers them, but 2 cannot

	// The drivers of 1 and 2 agree that 3 has failed, and exchange their reports.
	nodes = nodes[:2]
	reports := []*wire.Answer{{Old: c.ID}, {Old: c.ID}}
	for i, n := range nodes {
		n.Freeze()
		n.Report(reports[i])
	}
	union, ok := order.NewUnion(c.Members, []wire.ProcessorID{1, 2}, reports)
	if !ok {
		log.Fatal("the reports are not about this configuration")
	}
	for _, n := range nodes {
		n.Recover(now, union)
	}
	for ; !nodes[0].Recovered() || !nodes[1].Recovered(); now += ms {
		for _, n := range nodes {
			var out batch.SendBatch
			n.Fetch(now, &out)
			n.send(now, &out, nodes)
		}
	}
	for _, n := range nodes {
		drain := func(deliver func() ([]order.Delivery, bool)) {
			for done := false; !done; {
				var deliveries []order.Delivery
				deliveries, done = deliver()
				n.take(deliveries)
			}
		}
		n.EndWith(union)
		drain(n.DeliverRegular)
		n.seen = append(n.seen, "(3 is gone)")
		drain(n.DeliverTransitional)
		n.Close()
		n.take(nil)
		n.queue.Repack(c.Datagram) // for the next session
		fmt.Printf("%q\n", n.seen)
	}
	// Output:
	// ["hello from 1" "hello from 2" "hello from 3" "last words of 3" "(3 is gone)"]
	// ["hello from 1" "hello from 2" "hello from 3" "last words of 3" "(3 is gone)"]
}
