package sim

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"stampede/batch"
	"stampede/internal/sim/netmodel"
	"stampede/wire"
)

// parcel is a datagram on its way to one receiver. Its bytes are shared with the other
// receivers and never change.
type parcel struct {
	b          []byte
	clear      []byte // plaintext of the datagram, before encryption; the bytes as sent if it is not encrypted
	from       *node
	net        *network       // simulated network that carries the datagram
	source     netip.AddrPort // source address that the receiver sees, which may be spoofed
	arrivedAt  int64          // reading of the receiver's clock when the datagram reached its socket buffer
	kind       wire.Kind
	frameTypes uint8 // bit t is set if the datagram has a frame of type t, as in wire.Header
	damaged    bool  // whether receivers must reject the datagram, because it was corrupted or was forged without the key
	late       bool  // whether the datagram is a duplicate that the network delivers much later
	forged     bool  // whether the datagram was injected: a forgery, an attacker's replay, or a copy from another network
	cast       batch.Cast
	unicast    bool // whether the datagram was addressed to one receiver rather than to all
	train      bool // whether the datagram was sent in a train
}

// quality is what a path does to datagrams; chances are in percent.
type quality struct {
	Loss      float64       `option:"loss"`
	Duplicate float64       `option:"duplicate"` // probability in percent that a datagram arrives twice
	Replay    float64       `option:"replay"`    // probability in percent that a datagram arrives a second time, much later
	Reorder   float64       `option:"reorder"`   // probability in percent that a datagram may arrive out of order
	Corrupt   float64       `option:"corrupt"`   // probability in percent that a datagram has bits flipped or is truncated
	Delay     time.Duration `option:"delay"`
	Jitter    time.Duration `option:"jitter"` // largest random delay that is added to a datagram's base delay

	Longest int64 `option:"longest" range:"0..65535"`   // size in bytes above which the path drops datagrams; 0 = no limit
	Trains  bool  `option:"trains" choice:"pass lost"`  // whether the path drops trains, but not single datagrams
	Unicast bool  `option:"unicast" choice:"pass lost"` // whether the path drops all datagrams that are addressed to one receiver

	Multicast bool `option:"multicast" choice:"pass lost"` // whether the path drops all multicast datagrams

	// Rate is what the port of a receiver carries, from all senders together, in kbit/s. 0 = no limit.
	Rate  int64 `option:"rate" range:"0..1000000000"`
	Queue int64 `option:"queue" range:"0..1000000000"` // capacity in bytes of the queue at a receiver's rate-limited switch port
	// Policer is set if the port drops what a queue would have had no room for, but forwards the rest without delay.
	Policer bool          `option:"excess" choice:"queued policed"`
	Burst   time.Duration `option:"burst"` // longest time for which a path drops everything after a random loss; 0 = no bursts
}

// carries reports whether a path of this quality ever carries a datagram.
func (q *quality) carries(p *parcel) bool {
	return (q.Longest == 0 || int64(len(p.b)) <= q.Longest) &&
		!(q.Trains && p.train) && !(q.Unicast && p.unicast) && !(q.Multicast && p.cast == batch.Multicast)
}

var perfect = quality{Delay: 100 * time.Microsecond, Jitter: 20 * time.Microsecond}

// replayDelay is how much later a replay arrives, at most.
const replayDelay = 500 * time.Millisecond

// path is one direction between two nodes on one network.
type path struct {
	own *quality // loss, delay and other faults of this one path; nil = those of the whole network apply
	cut bool

	burstEnd int64 // simulated time (ns) until which the path drops everything, in a burst of loss
	last     int64 // arrival time (ns) of the path's latest in-order datagram, which the next one must not overtake
}

// network carries datagrams, like one switch. What happens to a datagram is drawn for each receiver.
type network struct {
	i       int // index of the network in world.nets
	quality quality
	paths   [][]path // one-way paths between the nodes, indexed by sending node and then receiving node
	ports   []port   // switch port of each node, indexed like world.nodes
	mirrors []mirror // faults that copy this network's datagrams to other networks
}

func newNetwork(i, nodes int) *network {
	return &network{i: i, quality: perfect, paths: square[path](nodes), ports: make([]port, nodes)}
}

// square returns a table of n rows and n columns.
func square[T any](n int) [][]T {
	rows := make([][]T, n)
	for i := range rows {
		rows[i] = make([]T, n)
	}
	return rows
}

// heal ends all faults. Datagrams take as long as before.
func (n *network) heal() {
	n.quality, n.mirrors = quality{Delay: n.quality.Delay, Jitter: n.quality.Jitter}, nil
	for i := range n.paths {
		for j := range n.paths[i] {
			n.paths[i][j] = path{last: n.paths[i][j].last}
		}
		n.ports[i].heal()
	}
}

// connects reports whether both nodes are plugged in, and the path is neither cut nor crosses a partition.
func (n *network) connects(from, to *node) bool {
	a, b := &n.ports[from.i], &n.ports[to.i]
	return !n.paths[from.i][to.i].cut && a.side == b.side && !a.unplugged && !b.unplugged
}

// qualityOf returns the quality of a path.
func (n *network) qualityOf(from, to *node) *quality {
	return cmp.Or(n.paths[from.i][to.i].own, &n.quality)
}

// longestDelay returns the longest time that a datagram needs on a network without faults.
func (w *world) longestDelay() (d time.Duration) {
	for _, net := range w.nets {
		d = max(d, net.quality.Delay+net.quality.Jitter)
	}
	return d
}

// copy copies a datagram that leaves its sender.
func (w *world) copy(parts [][]byte) []byte {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if len(w.copies) < size {
		w.copies = make([]byte, max(size, 64<<10))
	}
	b := w.copies[:0:size]
	w.copies = w.copies[size:]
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
			w.route(n, t, w.copy(d))
		}
	}
}

// route sends a datagram of a train to its receivers.
func (w *world) route(n *node, t *batch.Train, b []byte) {
	var h wire.Header
	clear, v := w.open(n, b)
	if v == wire.OK {
		v = w.validator.Check(clear, &h)
	}
	if v != wire.OK {
		w.failf("refused", "%v sends a datagram of %d bytes that is not valid: %v: %s", n, len(b), v, wire.Dump(b))
		return
	}
	w.noteSent(n, &h, clear)
	to, net := t.To, w.nets[n.links[t.Link]]
	p := &w.outgoing
	*p = parcel{
		b: b, clear: clear, from: n, net: net, source: addressOn(net.i, n.id),
		kind: h.Kind, frameTypes: h.FrameTypes, unicast: to.IsValid(), cast: batch.Multicast, train: t.Count > 1,
	}
	w.onSend.publish(p)
	if w.script.replays {
		w.record(*p)
	}
	if h.Kind == wire.KindStream {
		w.noteData(n, &h, net)
	}
	if to.IsValid() || n.set.Unicast {
		p.cast = batch.Unicast
	}
	if to.IsValid() || !n.set.Unicast {
		w.depart(to, &h, p)
		return
	}
	for _, a := range n.peers {
		w.depart(a, &h, p)
	}
}

// depart takes a datagram through its sender's card. An invalid address stands for multicast.
func (w *world) depart(to netip.AddrPort, h *wire.Header, p *parcel) {
	card := p.net.ports[p.from.i].send(w.Now, len(p.b))
	if card.Delay() == 0 {
		w.forward(to, h, p, card)
		return
	}
	header, queued := *h, *p
	w.At(w.Now+card.Delay(), func() { w.forward(to, &header, &queued, card) })
}

// forward takes a datagram from its sender's card to its receivers.
func (w *world) forward(to netip.AddrPort, h *wire.Header, p *parcel, card netmodel.Fate) {
	for _, r := range w.nodes {
		if to.IsValid() && addressOn(p.net.i, r.id) != to || !to.IsValid() && r == p.from && !r.set.Echo {
			continue
		}
		if len(p.net.mirrors) > 0 {
			w.repeat(r, *p)
		}
		if slices.Contains(r.links, p.net.i) {
			f := w.carry(r, h, p)
			f.Own += card.Own
			f.Foreign += card.Foreign
			w.onCarry.publish(journey{p, r, f})
		}
	}
}

// carry decides what happens to a datagram on the way to one receiver.
func (w *world) carry(r *node, h *wire.Header, p *parcel) netmodel.Fate {
	n := p.from
	if w.options.Watch {
		w.log("%v -> %v%s: %s", n, r, w.on(p.net), dump(p.clear))
	}
	stopped := len(w.rules) > 0 && w.applyRules(n, r, h, *p)
	if !stopped && w.aimer != nil {
		stopped = w.aimer.hide(r, h, p)
	}
	if w.options.datagram != nil {
		w.options.datagram(n, r, p.clear, stopped)
	}
	l := &p.net.paths[n.i][r.i]
	q := p.net.qualityOf(n, r)
	switch {
	case stopped:
		return netmodel.Fate{Lost: netmodel.Rule}
	case n != r && !p.net.connects(n, r):
		return netmodel.Fate{Lost: netmodel.Cut}
	case n != r && !q.carries(p):
		return netmodel.Fate{Lost: netmodel.Filter}
	case w.loses(l, q):
		return netmodel.Fate{Lost: netmodel.Chance}
	}
	f := p.net.enqueue(w.Now, r, p)
	if f.Lost != netmodel.None {
		w.coverage.Congested++
		return f
	}
	f.Path = w.travel(w.Now+f.Delay(), l, q, r, *p)
	return f
}

// loses reports whether a path of a quality loses a datagram by chance.
func (w *world) loses(l *path, q *quality) bool {
	lost := w.chance(q.Loss)
	if lost && q.Burst > 0 && w.Now >= l.burstEnd {
		l.burstEnd = w.Now + w.rng.Int64N(int64(q.Burst))
	}
	return lost || w.Now < l.burstEnd
}

// travel lets a datagram arrive that leaves the port to r at the time start. It returns how long that takes.
func (w *world) travel(start int64, l *path, q *quality, r *node, p parcel) int64 {
	if w.chance(q.Corrupt) {
		p = w.damage(p)
	}
	at := start + int64(q.Delay)
	if q.Jitter > 0 {
		at += w.rng.Int64N(int64(q.Jitter))
	}
	if w.chance(q.Reorder) {
		at += w.rng.Int64N(8*int64(q.Delay) + 1)
	} else {
		at = max(at, l.last)
		l.last = at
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
	return at - start
}

// transit is the event in which a parcel arrives. Transits are reused, because a world needs one for each datagram and receiver.
type transit struct {
	parcel
	to     *node
	arrive func()
}

// arrive lets a parcel arrive at a time.
func (w *world) arrive(at int64, r *node, p parcel) {
	if len(w.transits) == 0 {
		t := new(transit)
		t.arrive = func() {
			w.arrived(t.to, &t.parcel)
			w.transits = append(w.transits, t)
		}
		w.transits = append(w.transits, t)
	}
	t := w.transits[len(w.transits)-1]
	w.transits = w.transits[:len(w.transits)-1]
	t.parcel, t.to = p, r
	w.At(at, t.arrive)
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
