package sim

import (
	"cmp"
	"math"
	"time"

	"stampede/batch"
	"stampede/internal/sim/netmodel"
	"stampede/wire"
)

// port is where a node is attached to a network: its card, and the port of the switch.
type port struct {
	side      int // side of a network partition that the node is on; only nodes on the same side reach each other
	unplugged bool
	capacity
	out, in, multicast netmodel.Queue
	flows              []*netmodel.Flow
}

// capacity is what a port carries in each direction, and who else uses it. The zero value has no limits.
type capacity struct {
	Rate      int `after:"rate" range:"1..1000000000"`       // in kbit/s, with the headers of IP and Ethernet
	Queue     int `option:"queue" range:"1..1000000000"`     // in bytes
	Packets   int `option:"packets" range:"1..1000000000"`   // packets that the node can send in a second; the excess waits, as in a cloud
	Multicast int `option:"multicast" range:"1..1000000000"` // kbit/s above which the switch drops multicast to the node
	Downloads int `option:"downloads" range:"0..16"`         // TCP streams to the node
	Uploads   int `option:"uploads" range:"0..16"`
}

func (c *capacity) parse(p *parser) { p.fieldsOf(c) }

func (c *capacity) line() netmodel.Line {
	return netmodel.Line{Rate: 1000 * float64(c.Rate), Buffer: c.Queue}
}

// portChange replaces the capacity of ports: port 1 2 rate 100000 queue 128000 downloads 1
type portChange struct {
	IDs      []wire.ProcessorID
	Capacity capacity
}

func (c portChange) run(w *world) {
	for _, net := range w.selected {
		for _, n := range w.nodesOf(c.IDs) {
			p := &net.ports[n.i]
			p.setCapacity(c.Capacity)
			for _, f := range p.flows {
				f.Start(&w.Agenda, w.rng)
			}
		}
	}
}

// setCapacity also replaces the foreign flows by new ones, which the caller starts.
func (p *port) setCapacity(c capacity) {
	for _, f := range p.flows {
		f.Stop()
	}
	p.capacity = c
	p.flows = nil
	for i := range c.Downloads + c.Uploads {
		f := &netmodel.Flow{Queue: &p.in, Line: c.line(), RoundTrip: 2 * int64(perfect.Delay)}
		if i >= c.Downloads {
			f.Queue = &p.out
		}
		p.flows = append(p.flows, f)
	}
}

func (p *port) heal() {
	p.side = 0
	p.unplugged = false
	p.setCapacity(capacity{})
}

// send queues a datagram at the card. None is dropped, because the socket's send buffer holds more than a window.
func (p *port) send(now int64, bytes int) netmodel.Fate {
	card := netmodel.Line{Rate: cmp.Or(p.line().Rate, math.Inf(1))} // when a limit has ended, nothing overtakes the queue
	bytes += netmodel.Overhead
	if p.Packets > 0 {
		card.Rate = min(card.Rate, 8*float64(bytes)*float64(p.Packets))
	}
	return p.out.Offer(now, card, bytes)
}

// lineTo returns the line of a receiver's port, and the bytes that it adds to a datagram. The rate of a path's quality
// takes precedence.
func (n *network) lineTo(from, to *node) (l netmodel.Line, overhead int) {
	if q := n.qualityOf(from, to); q.Rate > 0 {
		return netmodel.Line{Rate: 1000 * float64(q.Rate), Buffer: max(int(q.Queue), 1), Policed: q.Policer}, 0
	}
	return n.ports[to.i].line(), netmodel.Overhead
}

// enqueue queues a datagram at the port of a receiver.
func (n *network) enqueue(now int64, to *node, p *parcel) netmodel.Fate {
	if p.from == to {
		return netmodel.Fate{}
	}
	port := &n.ports[to.i]
	line, overhead := n.lineTo(p.from, to)
	if port.Multicast > 0 && p.cast == batch.Multicast {
		if f := port.multicast.Offer(now, netmodel.Policer(1000*float64(port.Multicast)), len(p.b)+overhead); f.Lost != netmodel.None {
			return f
		}
	}
	return port.in.Offer(now, line, len(p.b)+overhead)
}

// congestion writes a bottleneck, bursts of loss or strong jitter, and long messages that meet them.
// A queue has room for the longest datagram, and delays it by at most a quarter of the failure timeout.
func (g *generator) congestion() {
	t, where := g.time()/2, "network"
	if a, b := g.pair(); g.chance(50) {
		where = g.draw("path %d>%d", a, b)
	}
	switch queue := pick(g, 2000, 5000, 30000); g.rng.IntN(4) {
	case 0:
		g.at(t, "%s loss 1%%/5%% burst %v", where, g.detect/time.Duration(pick(g, 10, 50)))
	case 1:
		g.at(t, "%s jitter %v reorder 20%%/50%%", where, g.detect/time.Duration(pick(g, 8, 20)))
	default:
		drain := g.detect / time.Duration(pick(g, 4, 10, 50))
		g.at(t, "%s rate %d queue %d excess queued/queued/policed", where, 1+int64(queue)*8_000_000/int64(drain), queue)
	}
	for range 1 + g.rng.IntN(3) {
		g.at(t, "send ID agreed size 300/2000 times %d", 10+g.rng.IntN(60))
	}
}
