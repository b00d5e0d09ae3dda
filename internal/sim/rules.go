package sim

import (
	"fmt"
	"slices"
	"time"

	"stampede/wire"
)

// rule drops, holds, duplicates or delays certain datagrams until it is removed:
//
//	drop stream of 1 to 2 3 times 4 as r
type rule struct {
	Class   class              `option:"*"`
	Of      []wire.ProcessorID `option:"of"`   // original senders whose datagrams the rule matches, whoever retransmits them; nil = any
	From    []wire.ProcessorID `option:"from"` // processors whose transmissions, including retransmissions for others, the rule matches; nil = any
	To      []wire.ProcessorID `option:"to"`
	With    frames             `option:"with"`
	Message string             `option:"message"`
	Seq     *span              `option:"seq" range:"0..4611686018427387904"`
	Skip    int                `option:"skip"`                     // number of matching datagrams that pass unchanged before the rule takes effect
	Times   *int               `option:"times" range:"1..1048576"` // number of matching datagrams to which the rule still applies; nil = no limit
	Name    string             `option:"as"`

	effect string
	delay  time.Duration
	nets   []*network // simulated networks on which the rule applies

	old  map[uint64]bool // tags (wire.ConfigID.Tag) of the configurations that had been entered when the rule began
	held []heldDatagram
}

// heldDatagram waits until its rule is removed.
type heldDatagram struct {
	to *node
	p  parcel
}

// class is a set of kinds of datagrams, perhaps only of old or new configurations.
type class struct {
	kinds uint32 // bit k is set if datagrams of wire.Kind k match; 0 = all kinds match
	age   string // which configurations' datagrams match: "old" (entered before the rule began), "new", or "" for both
}

func (c *class) parse(p *parser) {
	word := p.next()
	kind, ok := datagramKinds[word]
	switch {
	case word == "old" || word == "new":
		c.age = word
	case ok:
		c.kinds |= 1 << kind
	default:
		p.fail("unknown kind of datagram or option %q", word)
	}
}

// frames is a set of types of frames: bit t is type t.
type frames uint8

func (f *frames) parse(p *parser) {
	word := p.next()
	t, ok := frameTypes[word]
	if !ok {
		p.fail("%q is not a type of frame: data, fragment, set, stamp, handoff or accept", word)
	}
	*f |= 1 << t
}

var datagramKinds = func() map[string]wire.Kind {
	kinds := map[string]wire.Kind{}
	for k := wire.Kind(1); k < wire.NumKinds; k++ {
		kinds[k.String()] = k
	}
	return kinds
}()

var frameTypes = map[string]wire.FrameType{
	"data": wire.FrameMessage, "fragment": wire.FrameFragment, "set": wire.FrameGroupSet,
	"stamp": wire.FrameStamp, "handoff": wire.FrameHandoff, "accept": wire.FrameAccept,
}

func (r rule) run(w *world) {
	r.old, r.nets = map[uint64]bool{}, w.selected
	for id := range w.configs {
		r.old[id.Tag()] = true
	}
	if r.Times != nil {
		times := *r.Times // the script keeps its own
		r.Times = &times
	}
	w.rules = append(w.rules, &r)
}

// delayedRule is a rule with the time of a delay: delay 5ms stream to 2
type delayedRule struct {
	Delay time.Duration
	Rule  ruleOptions
}

type ruleOptions struct{ rule }

func (r *ruleOptions) parse(p *parser) { p.fieldsOf(&r.rule) }

func (c delayedRule) run(w *world) {
	c.Rule.effect, c.Rule.delay = "delay", c.Delay
	c.Rule.run(w)
}

// applyRules applies the first rule that matches a datagram from n to another
// processor. It reports whether the datagram is not to be sent on now.
func (w *world) applyRules(n, to *node, h *wire.Header, p parcel) bool {
	for _, r := range w.rules {
		if r.Times != nil && *r.Times == 0 || !slices.Contains(r.nets, p.net) || !w.matches(r, n, to, h, p.clear) {
			continue
		}
		if r.Skip > 0 {
			r.Skip--
			continue
		}
		if r.Times != nil {
			*r.Times--
		}
		w.log("%s %v -> %v: %s", r.effect, n, to, dump(p.clear))
		switch r.effect {
		case "hold":
			r.held = append(r.held, heldDatagram{to, p})
		case "delay":
			w.arrive(w.Now+int64(p.net.quality.Delay+r.delay), to, p)
		case "duplicate":
			w.arrive(w.Now+int64(p.net.quality.Delay), to, p)
			return false
		}
		return true
	}
	return false
}

func (w *world) matches(r *rule, n, to *node, h *wire.Header, b []byte) bool {
	among := func(ids []wire.ProcessorID, id wire.ProcessorID) bool { return ids == nil || slices.Contains(ids, id) }
	stream := h.Kind == wire.KindStream
	return among(r.From, n.id) && among(r.To, to.id) && among(r.Of, h.Sender) &&
		(r.Class.kinds == 0 || r.Class.kinds>>h.Kind&1 != 0) &&
		(r.Class.age == "" || r.old[h.Config] == (r.Class.age == "old")) &&
		(r.With == 0 || stream && r.With&frames(h.FrameTypes) != 0) &&
		(r.Seq == nil || int64(h.Seq) >= r.Seq.min && int64(h.Seq) <= r.Seq.max) &&
		(r.Message == "" || stream && w.carries(h, b, r.Message))
}

// carries reports whether a stream datagram contains the message with a label, or a
// piece of it.
func (w *world) carries(h *wire.Header, b []byte, label string) bool {
	sent := w.node(h.Sender).record.sent
	it := wire.NewFrameReader(b[wire.HeaderBytes:], h.First)
	var f wire.Frame
	for it.Next(&f) {
		if (f.Type == wire.FrameMessage || f.Type == wire.FrameFragment) &&
			f.Number >= 1 && f.Number <= uint64(len(sent)) && sent[f.Number-1].label == label {
			return true
		}
	}
	return false
}

// remove ends rules. What they hold arrives now: remove r, remove all
type remove struct{ Name string }

func (c remove) run(w *world) {
	w.rules = slices.DeleteFunc(w.rules, func(r *rule) bool {
		if c.Name != "all" && r.Name != c.Name {
			return false
		}
		for _, h := range r.held {
			w.arrive(w.Now+int64(h.p.net.quality.Delay), h.to, h.p)
		}
		return true
	})
}

// rule writes that some datagrams of one kind are lost, late or duplicated.
func (g *generator) rule() {
	kind := pick(g, "stream", "ack", "nack", "join", "beacon", "propose", "answer", "state", "hold", "install", "stream new", "with stamp", "with handoff", "with accept")
	t, effect := g.time(), pick(g, "drop", "drop", "delay 5ms", fmt.Sprintf("delay %v", g.detect), "duplicate")
	a, b := g.pair()
	who := pick(g, fmt.Sprintf("from %d", a), fmt.Sprintf("to %d", b), fmt.Sprintf("from %d to %d", a, b))
	if g.chance(50) {
		who += fmt.Sprintf(" times %d", 1+g.rng.IntN(6))
	}
	name := fmt.Sprintf("r%d", len(g.events))
	g.at(t, "%s %s %s as %s", effect, kind, who, name)
	g.at(t+g.interval()*2, "remove %s", name)
}
