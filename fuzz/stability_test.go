package fuzz

import (
	"slices"
	"strings"
	"testing"

	"stampede/batch"
	"stampede/order"
	"stampede/wire"
)

// This file checks that nothing counts as stable before all members hold it. What a member holds comes from its ledgers,
// not from what it reports. A forged Ack can rightly cause this harm, so the checks of the other members end when a
// forgery is accepted. Losses, delays and repeats excuse nothing, and nothing excuses a processor that counts as stable
// what it lacks itself.

// checkOwnStability takes the position that n counts as stable, and the one up to which it holds all datagrams.
func (o *oracle) checkOwnStability(n *node, stable, aru uint64) {
	if stable > aru {
		o.t.Fatalf("processor %d counts as stable what it lacks itself: position %d, while its aru is %d", n.id, stable, aru)
	}
}

// isEdited reports whether p has other bytes than its sender gave it.
func isEdited(p Packet) bool {
	return !slices.Contains([]string{"", delayed, repeated, repeatedInstead}, p.Change)
}

// handedOut checks that the members of the present configuration hold each SAFE message that n delivers.
func (o *oracle) handedOut(n *node, sender wire.ProcessorID, d *order.Delivery) {
	if o.deceived || d.Frames == nil && d.Guarantee != wire.Safe { // reading a message would join its parts too early
		return
	}
	for f := range d.Messages {
		if f.Guarantee != wire.Safe {
			continue
		}
		for _, m := range n.present {
			if m.ID != sender && !o.ledgers[m.ID-1][sender-1].hasMessage(f.Number, f.Body) {
				o.t.Fatalf("processor %d delivers message %d of processor %d as SAFE, but processor %d lacks it", n.id, f.Number, sender, m.ID)
			}
		}
	}
}

// returned checks that all members hold a datagram that n releases. Those of a configuration that has ended are
// released in any case.
func (o *oracle) returned(n *node, d *batch.Datagram) {
	h, s := headerOf(d.Bytes), n.Session()
	if o.deceived || s == nil || s.Tag() != h.Config {
		return
	}
	for _, m := range s.Members() {
		if m.ID != n.id && !slices.Contains(o.ledgers[m.ID-1][n.id-1].datagrams, datagramID{h.Config, h.Seq}) {
			o.t.Fatalf("processor %d releases its datagram %d as stable, but processor %d lacks it", n.id, h.Seq, m.ID)
		}
	}
}

// Processor 2 misses a message, and an Ack in its name says that it has all. A sender with a bug would act as this one does.
func TestEarlyStabilityIsFoundUnlessAForgeryExcusesIt(t *testing.T) {
	for _, c := range []struct {
		guarantee    wire.Guarantee
		change, want string
	}{
		{wire.Safe, delayed, "as SAFE, but processor 2 lacks it"},
		{wire.Agreed, delayed, "as stable, but processor 2 lacks it"},
		{wire.Safe, "forged", ""},
		{wire.Agreed, "forged", ""},
	} {
		run := &trial{TB: t}
		failed := run.fails(func(t *trial) {
			o := &oracle{t: t}
			w := newNetwork(settings{members: 2, noCheck: true}, cluster, o)
			o.net = w
			form(w)
			w.loses = func(p Packet, _ *node) bool { return kindOf(p.Bytes) == wire.KindStream }
			o.change = func(p Packet) []Packet {
				if h := headerOf(p.Bytes); h.Kind == wire.KindAck && h.Sender == 2 {
					h.Aru++
					wire.PutHeader(p.Bytes, &h)
					p.Change = c.change
				}
				return []Packet{p}
			}
			w.nodes[0].send(batch.Message{Guarantee: c.guarantee, Origin: 1}, []byte("early"))
			w.run(200 * ms)
		})
		if failed != (c.want != "") || !strings.Contains(run.failure, c.want) {
			t.Errorf("%v, %s: the finding is %q, want %q", c.guarantee, c.change, run.failure, c.want)
		}
	}
}
