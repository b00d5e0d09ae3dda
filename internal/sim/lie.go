package sim

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"stampede/wire"
)

// lie lets a processor send a forgery: lie 2 ack Header.Aru=max as 3 to 1.
type lie struct {
	Liar wire.ProcessorID
	Lie  lieOptions
}

type lieOptions struct{ forgery }

func (o *lieOptions) parse(p *parser) { p.fieldsOf(&o.forgery) }

func (c lie) run(w *world) {
	liar := w.node(c.Liar)
	as := liar
	if c.Lie.As != nil {
		as = w.node(*c.Lie.As)
	}
	w.forge(&c.Lie.forgery, liar, as)
}

// forgery is a datagram that says something false. An outsider can send it, too: forge ack
// Header.Aru=max as 3. It is a copy of the last datagram of that kind of the processor in whose name it
// is, with other values in some fields; see fields.go.
type forgery struct {
	What    statement
	As      *wire.ProcessorID  `option:"as"`                       // sender that the forged datagram names; nil = the lying member, or anybody for an outsider
	To      []wire.ProcessorID `option:"to"`                       // receivers of the forged datagram; nil = all processors except the forger
	Spoofed bool               `option:"spoofed"`                  // whether the forged datagram has the source address of the processor that it names as sender
	Key     bool               `option:"key"`                      // whether the forging outsider knows the cluster key
	Times   *int               `option:"times" range:"1..1048576"` // number of forgeries to send, each derived from the previous one; nil = 1
	Every   time.Duration      `option:"every"`
}

func (c forgery) run(w *world) {
	as := w.nodes[w.rng.IntN(len(w.nodes))]
	if c.As != nil {
		as = w.node(*c.As)
	}
	w.forge(&c, w.outsider, as)
}

// forge sends a forgery as often as its command says.
func (w *world) forge(c *forgery, liar, as *node) {
	times := 1
	if c.Times != nil {
		times = *c.Times
	}
	if b := w.lastDatagram(as, c.What.kind); b != nil {
		w.sendForgery(c, liar, as, b, times)
	}
}

// lastDatagram returns the last datagram of a kind that processor n has sent. If n has sent none, it
// returns one of another processor, and if there is none either, an invented one. It returns nil
// if it cannot invent one, because too little has been sent so far.
func (w *world) lastDatagram(n *node, k wire.Kind) []byte {
	if b := n.lastSent[k]; b != nil {
		return b
	}
	for _, n := range w.nodes {
		if b := n.lastSent[k]; b != nil {
			return b
		}
	}
	if k == wire.KindAck || k == wire.KindStream {
		return nil
	}
	return w.invent(n, k)
}

// invent returns a datagram with a random body and the header of an Ack of processor n. The body of a
// Piece is not random: it contains the next Stream datagram, which has not been sent yet. Receivers
// ignore Pieces of datagrams that they already have.
func (w *world) invent(n *node, k wire.Kind) []byte {
	ack, last := w.lastDatagram(n, wire.KindAck), w.lastDatagram(n, wire.KindStream)
	if ack == nil || last == nil {
		return nil
	}
	var h wire.Header
	wire.ReadHeader(ack, &h)
	h.Kind = k
	b, _ := wire.AppendRandom(make([]byte, wire.HeaderBytes), w.rng, k)
	if k == wire.KindPiece {
		var of wire.Header
		wire.ReadHeader(last, &of)
		next := withChanges(last, of.Sender, []change{{[]string{"Header", "Seq"}, "+1"}, {[]string{"Header", "First"}, "+1"}})
		p := wire.Piece{Stream: of.Sender, Seq: of.Seq + 1, Total: uint16(len(next)), Bytes: next}
		b = p.AppendTo(b[:wire.HeaderBytes])
	}
	wire.PutHeader(b, &h)
	return b
}

// sendForgery changes the datagram b as c says, sends it, and plans the next one. That is changed
// again, so +1 gives ever higher values.
func (w *world) sendForgery(c *forgery, liar, as *node, b []byte, times int) {
	b = withChanges(b, as.id, c.What.changes)
	if b == nil || w.converged || liar != w.outsider && !liar.up {
		return
	}
	p := parcel{b: b, clear: b, from: liar, forged: true}
	if as.set.Seal {
		if liar == w.outsider && !c.Key {
			p.b, p.damaged = w.forgeWithoutKey(liar, as, b), true
		} else {
			p.b = w.sealForgery(liar, as, b)
		}
	}
	if p.b == nil {
		return
	}
	w.lied = w.lied || !p.damaged
	liar.lied = liar.lied || liar == as
	w.coverage.Lies++
	if c.Spoofed {
		p.from = as
	}
	w.log("%v forges: %s", liar, dump(b))
	w.sendTo(c.To, liar, p)
	if times--; times > 0 {
		w.At(w.Now+int64(c.Every), func() { w.sendForgery(c, liar, as, b, times) })
	}
}

// sendTo sends a datagram to some processors, or to all if to is nil, but never to the node but. It
// takes any network, whose faults do not change it.
func (w *world) sendTo(to []wire.ProcessorID, but *node, p parcel) {
	var h wire.Header
	w.validator.Check(p.clear, &h)
	p.kind, p.frameTypes = h.Kind, h.FrameTypes
	if p.net = w.nets[0]; len(w.nets) > 1 {
		p.net = w.nets[w.rng.IntN(len(w.nets))]
	}
	p.source = addressOn(p.net.i, p.from.id)
	for _, r := range w.nodes {
		if r != but && (to == nil || slices.Contains(to, r.id)) {
			w.arrive(w.Now+int64(p.net.quality.Delay), r, p)
		}
	}
}

// headerFields are the fields of the header that a lie can change.
var headerFields = strings.Fields("Backlog Config Seq Aru Released Stable First")

// lie writes one lie.
func (g *generator) lie() {
	liar, as := g.pair()
	kind := pick(g, "stream", "stream", "stream", "ack", "ack", "ack", "nack", "join", "beacon", "beacon",
		"propose", "answer", "state", "hold", "install", "leave", "profile", "piece", "challenge", "probe")
	if g.shape.Links > 1 && g.chance(30) {
		kind = "hello"
	}
	g.writeLie(liar, as, kind, g.changes(newBody(datagramKinds[kind])))
}

// lieInSummaries writes one lie in an Answer or State that consists of summaries.
func (g *generator) lieInSummaries() {
	liar, as := g.pair()
	g.writeLie(liar, as, pick(g, "answer", "state"), g.changes(new(wire.Summaries)))
}

func (g *generator) writeLie(liar, as int, kind, changes string) {
	text := fmt.Sprintf("lie %d %s%s", liar, kind, changes)
	if g.chance(50) {
		text += fmt.Sprintf(" as %d", as)
		if g.chance(50) {
			text += " spoofed"
		}
	}
	if _, to := g.pair(); g.chance(40) && to != liar {
		text += fmt.Sprintf(" to %d", to)
	}
	// The liar may be down, or have nothing to say yet. So it waits for an opportunity.
	t, when := g.time()/2, fmt.Sprintf("%d sent ack", liar)
	switch kind {
	case "propose", "state", "install":
		when = fmt.Sprintf("%d received %s", g.id(), kind)
	case "answer", "hold":
		when = fmt.Sprintf("%d sent %s", g.id(), kind)
	}
	if g.chance(90) {
		text = fmt.Sprintf("when %s do %s", when, text)
	}
	g.at(t, "%s", text)
}

// changes writes what a lie changes in a datagram with a body.
func (g *generator) changes(content body) (text string) {
	if _, isStream := content.(*streamBody); isStream && g.chance(50) {
		text = " Header.Seq=+1 Header.First=+1" // the next datagram, before its sender sends it
	}
	for text == "" || g.chance(30) {
		path := "Header." + pick(g, headerFields...)
		if g.chance(60) {
			path = strings.Join(drawField(g.rng, reflect.TypeOf(content).Elem()), ".")
		}
		value := pick(g, "max", "max", "none", "+1", "+1", "-1", "+1000", "-1000", "4611686018427387904", fmt.Sprint(g.id()), "77")
		text += " " + path + "=" + value
	}
	return text
}
