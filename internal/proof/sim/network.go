package sim

import (
	"net/netip"
	"slices"
	"time"

	"stampede/batch"
	"stampede/wire"
)

// parcel is a datagram on its way to one receiver. Its bytes are shared with the other
// receivers and never change.
type parcel struct {
	b          []byte
	clear      []byte // before it was sealed; b if it was not
	from       *node
	kind       wire.Kind
	frameTypes uint8 // as in wire.Header
	damaged    bool  // receivers must refuse it: its bytes have changed, or somebody without the key has made it
	late       bool  // it is a replay
	forged     bool  // it is a lie
	cast       batch.Cast
	unicast    bool // it was sent to one receiver
	train      bool // it was sent in a packet train
}

// quality is what a link does to datagrams; chances are in percent.
type quality struct {
	Loss      float64       `option:"loss"`
	Duplicate float64       `option:"duplicate"` // it arrives twice
	Replay    float64       `option:"replay"`    // it arrives again, much later
	Reorder   float64       `option:"reorder"`   // it can be overtaken, and overtake
	Corrupt   float64       `option:"corrupt"`   // some of its bits change, or its end is missing
	Delay     time.Duration `option:"delay"`
	Jitter    time.Duration `option:"jitter"` // up to so much longer

	Longest int64 `option:"longest" range:"0..65535"`   // bytes; longer datagrams are lost. 0 = none are
	Trains  bool  `option:"trains" choice:"pass lost"`  // packet trains are lost, single datagrams are not
	Unicast bool  `option:"unicast" choice:"pass lost"` // what is sent to one receiver is lost

	Multicast bool `option:"multicast" choice:"pass lost"` // what is sent to all is lost

	// Rate is what the port of a receiver carries, from all senders together, in kbit/s. 0 = no limit.
	Rate  int64 `option:"rate" range:"0..1000000000"`
	Queue int64 `option:"queue" range:"0..1000000000"` // bytes that may wait at that port
	// Policer is set if the port lets datagrams pass at once while a queue would have had room.
	Policer bool          `option:"excess" choice:"queued policed"`
	Burst   time.Duration `option:"burst"` // after a loss by chance, the link loses everything for up to so long
}

// carries reports whether a link of this quality ever carries a datagram.
func (q *quality) carries(p *parcel) bool {
	return (q.Longest == 0 || int64(len(p.b)) <= q.Longest) &&
		!(q.Trains && p.train) && !(q.Unicast && p.unicast) && !(q.Multicast && p.cast == batch.Multicast)
}

var perfect = quality{Delay: 100 * time.Microsecond, Jitter: 20 * time.Microsecond}

// replayDelay is how much later a replay arrives, at most.
const replayDelay = 500 * time.Millisecond

// link is one direction between two nodes.
type link struct {
	own *quality // nil means that of the network
	cut bool

	burstEnd int64 // until when it loses everything
	record   linkRecord

	last int64 // when the last datagram arrives; the next one does not overtake it

	reception reception
}

// network carries datagrams. What happens to a datagram is drawn for each receiver.
type network struct {
	quality   quality
	links     [][]link       // [from][to], by index of the nodes
	side      []int          // of a partition, by node
	memory    []byte         // for copies of datagrams
	validator wire.Validator // of what nodes send
}

func (n *network) init(nodes int) {
	n.quality = perfect
	n.validator.Cluster = cluster
	n.links = make([][]link, nodes)
	for i := range n.links {
		n.links[i] = make([]link, nodes)
	}
	n.side = make([]int, nodes)
}

// heal ends all faults. Datagrams take as long as before.
func (n *network) heal() {
	n.quality = quality{Delay: n.quality.Delay, Jitter: n.quality.Jitter}
	for i := range n.links {
		for j := range n.links[i] {
			n.links[i][j].own, n.links[i][j].cut, n.links[i][j].burstEnd = nil, false, 0
		}
	}
	clear(n.side)
}

// connects reports whether the link is neither cut nor crosses a partition.
func (n *network) connects(from, to *node) bool {
	return !n.links[from.i][to.i].cut && n.side[from.i] == n.side[to.i]
}

// copy copies a datagram that leaves its sender.
func (n *network) copy(parts [][]byte) []byte {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if len(n.memory) < size {
		n.memory = make([]byte, max(size, 64<<10))
	}
	b := n.memory[:0:size]
	n.memory = n.memory[size:]
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}

// transmit sends the first limit datagrams of a pass.
func (w *world) transmit(n *node, out *batch.SendBatch, limit int) {
	var parts [4][]byte
	for i := range out.Trains {
		t := &out.Trains[i]
		for k := range t.Count {
			if limit == 0 {
				return
			}
			limit--
			d := out.Datagram(t, k, parts[:0])
			w.route(n, t.To, w.net.copy(d), t.Count > 1)
		}
	}
}

// route sends a datagram to its receivers. train tells whether it is part of a packet train.
func (w *world) route(n *node, to netip.AddrPort, b []byte, train bool) {
	var h wire.Header
	clear, v := w.open(n, b)
	if v == wire.OK {
		v = w.net.validator.Check(clear, &h)
	}
	if v != wire.OK {
		w.failf("refused", "%v sends a datagram of %d bytes that is not valid: %v: %s", n, len(b), v, wire.Dump(b))
		return
	}
	if n.set.Seal {
		w.checkNonce(n, b, clear)
	}
	w.noteSent(n, &h, clear)
	p := parcel{b: b, clear: clear, from: n, kind: h.Kind, frameTypes: h.FrameTypes, unicast: to.IsValid(), cast: batch.Multicast, train: train}
	if w.script.replays {
		w.record(p)
	}
	if h.Kind == wire.KindStream {
		w.noteVersion(n, &p)
	}
	if to.IsValid() || n.set.Unicast {
		p.cast = batch.Unicast
	}
	switch {
	case to.IsValid():
		w.carryTo(n, to, &h, p)
	case n.set.Unicast:
		for _, a := range n.peers {
			w.carryTo(n, a, &h, p)
		}
	default:
		for _, r := range w.nodes {
			if r != n || n.set.Echo {
				w.carry(n, r, &h, p)
			}
		}
	}
}

func (w *world) carryTo(n *node, to netip.AddrPort, h *wire.Header, p parcel) {
	for _, r := range w.nodes {
		if r.address == to {
			w.carry(n, r, h, p)
			return
		}
	}
}

// carry decides what happens to a datagram on the way to one receiver.
func (w *world) carry(n, r *node, h *wire.Header, p parcel) {
	if w.options.Watch {
		w.log("%v -> %v: %s", n, r, dump(p.clear))
	}
	stopped := len(w.rules) > 0 && w.applyRules(n, r, h, p)
	w.recordCarried(n, r, &p, stopped)
	if w.options.datagram != nil {
		w.options.datagram(n, r, p.clear, stopped)
	}
	l := &w.net.links[n.i][r.i]
	if stopped {
		l.reception.filtered = w.Now
		return
	}
	if n != r && !w.net.connects(n, r) {
		l.reception.hindered = true
		return
	}
	q := &w.net.quality
	if l.own != nil {
		q = l.own
	}
	if n != r && !q.carries(&p) {
		l.reception.filtered = w.Now
		return
	}
	queued, lost := w.loses(l, q, r, &p)
	if lost {
		l.reception.hindered = true
		return
	}
	if w.chance(q.Corrupt) {
		p = w.damage(p)
	}
	at := w.Now + queued + int64(q.Delay)
	if q.Jitter > 0 {
		at += w.rng.Int64N(int64(q.Jitter))
	}
	if w.chance(q.Reorder) {
		at += w.rng.Int64N(8*int64(q.Delay) + 1)
	} else {
		at = max(at, l.last)
		l.last = at
	}
	if at-w.Now > w.timeout/4 {
		l.reception.filtered = at
	}
	w.arrive(at, r, p)
	if w.chance(q.Duplicate) {
		w.arrive(at+w.rng.Int64N(int64(q.Delay)+1), r, p)
	}
	if w.chance(q.Replay) {
		p.late = true
		w.arrive(at+w.rng.Int64N(int64(replayDelay)), r, p)
		w.coverage.Replays++
	}
}

func (w *world) arrive(at int64, r *node, p parcel) {
	w.At(at, func() { w.arrived(r, p) })
}

// chance returns true with a probability in percent.
func (w *world) chance(percent float64) bool {
	return percent > 0 && w.rng.Float64()*100 < percent
}

// damage changes up to three bits, which a CRC-32C always detects, or removes the end of the
// datagram.
func (w *world) damage(p parcel) parcel {
	p.b = slices.Clone(p.b)
	p.damaged = true
	if w.chance(20) {
		p.b = p.b[:w.rng.IntN(len(p.b))]
		return p
	}
	flipped := make([]int, 1+w.rng.IntN(3))
	for i := range flipped {
		bit := w.rng.IntN(8 * len(p.b))
		for slices.Contains(flipped[:i], bit) {
			bit = w.rng.IntN(8 * len(p.b))
		}
		flipped[i] = bit
		p.b[bit/8] ^= 1 << (bit % 8)
	}
	return p
}
