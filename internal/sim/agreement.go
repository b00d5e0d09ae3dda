package sim

import (
	"cmp"
	"fmt"
	"hash/crc64"
	"slices"
	"time"

	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

// After a lie, processors can deliver what its sender has not sent, and be told configurations
// that do not exist. Most promises then have no meaning. What remains is that processors that
// stay together do not differ: those that go together from one configuration to the next have
// delivered the same messages, and the ordered ones in the same order. One that notices a
// difference goes alone, which its application sees.
//
// There is one exception (docs/security.md). Processors that seal compare only the headers of what all
// members hold. So if somebody with the key forges a datagram with the same header, and a processor does
// not get the true one, it can differ from the others and not notice it. See versions.

// agreement observes a world with forgeries.
type agreement struct {
	*scene
	present []companion           // by node
	first   map[passage]companion // the first processor that has made each passage
}

func observeAgreement(s *scene) {
	g := &agreement{s, make([]companion, len(s.nodes)), map[passage]companion{}}
	s.onStart.subscribe(func(n *node) { g.present[n.i] = companion{node: n, versions: versions{}} })
	s.onSend.subscribe(func(p *parcel) {
		if p.kind == wire.KindStream {
			g.noteVersion(p.from, p)
		}
	})
	s.onReceive.subscribe(func(r receipt) {
		if r.kept {
			g.noteVersion(r.to, r.parcel)
		}
	})
	s.onDeliver.subscribe(g.note)
	s.onEnter.subscribe(func(e entering) { g.closeAccount(e.node, e.change) })
	s.onFinish.subscribe(g.closeAccounts)
}

// account is what a processor has delivered in a configuration.
type account struct {
	regular      []delivered // messages delivered in a regular configuration, before its transitional event
	transitional []delivered // messages delivered after the transitional event that ends a configuration
}

// delivered is a message as a processor has delivered it.
type delivered struct {
	sender    wire.Member
	number    uint64
	content   uint64 // hash of the message's payload and destination groups
	guarantee wire.Guarantee
}

func (d delivered) String() string {
	return fmt.Sprintf("message %d of %v, %v, with content %x", d.number, d.sender, d.guarantee, d.content)
}

var contentTable = crc64.MakeTable(crc64.ECMA)

func newDelivered(who wire.Member, d *order.Delivery, f *wire.Frame) delivered {
	sum := crc64.Update(0, contentTable, f.Body)
	if !f.Inline && int(f.Set) < len(d.Sets) && d.Sets[f.Set] != nil {
		for _, k := range d.Sets[f.Set].Keys {
			sum = crc64.Update(sum, contentTable, k[:])
		}
	}
	return delivered{who, f.Number, sum, f.Guarantee}
}

// passage identifies the processors that change configurations together: from one regular configuration, through a
// transitional one, to the next.
type passage struct{ from, through, to string }

// companion is a processor that has made a passage, and what it delivered before.
type companion struct {
	node *node
	account
	versions versions
}

// versions tells which Stream datagrams a processor holds, if it seals. There can be several with one number.
type versions map[nonce]version

// version tells two datagrams with one number apart. It is the zero value for a datagram that has come
// in a forged Piece, which may be like any other.
type version struct {
	header uint32 // checksum of the datagram's header
	body   uint32 // checksum of the rest
}

// versionOf leaves out the field with the checksum, which depends on the body.
func versionOf(clear []byte) version {
	return version{wire.Checksum([][]byte{clear[:8], clear[12:wire.HeaderBytes]}), wire.Checksum([][]byte{clear[wire.HeaderBytes:]})}
}

// noteVersion notes that a processor holds a datagram, which it has sent or kept.
func (g *agreement) noteVersion(n *node, p *parcel) {
	if !n.set.Seal {
		return
	}
	var h wire.Header
	wire.ReadHeader(p.b, &h)
	switch h.Kind {
	case wire.KindStream:
		g.present[n.i].versions[nonce{h.Config, h.Sender, h.Seq}] = versionOf(p.clear)
	case wire.KindPiece: // of the version that its sender holds
		var piece wire.Piece
		piece.Parse(p.clear[wire.HeaderBytes:])
		used, v := nonce{h.Config, piece.Stream, piece.Seq}, version{}
		if !p.forged {
			v = g.present[p.from.i].versions[used]
		}
		g.present[n.i].versions[used] = v
	}
}

// differ reports whether two processors hold different datagrams of a configuration with the same
// header.
func (vs versions) differ(others versions, config uint64) bool {
	for used, v := range vs {
		o, ok := others[used]
		if ok && used.config == config && o != v && (o.header == v.header || o == version{} || v == version{}) {
			return true
		}
	}
	return false
}

// note adds a delivery to the account of a processor.
func (g *agreement) note(d delivery) {
	n := d.node
	list := &g.present[n.i].regular
	if n.transitional != nil {
		list = &g.present[n.i].transitional
	}
	*list = append(*list, newDelivered(n.config.Members[d.batch.Member], d.batch, d.frame))
}

// closeAccount compares what a processor has delivered in its configuration with what the
// others have that go with it to the next one. c is nil at the end of the world.
func (g *agreement) closeAccount(n *node, c *member.Change) {
	if n.config == nil || n.lied {
		return // a liar alone knows that it has said something else than it has done
	}
	p := passage{from: fmt.Sprint(n.config.ID, n.config.Members)}
	if n.transitional != nil {
		p.through = fmt.Sprint(n.transitional.Members)
	}
	if c != nil {
		p.to = fmt.Sprint(c.ID, c.Members)
	}
	mine := g.present[n.i]
	g.present[n.i].account = account{}
	first, ok := g.first[p]
	if !ok {
		g.first[p] = mine
		return
	}
	if mine.versions.differ(first.versions, n.config.ID.Tag()) {
		return
	}
	g.compare(&first, &mine, first.regular, mine.regular, "before")
	g.compare(&first, &mine, first.transitional, mine.transitional, "after")
}

// closeAccounts compares what processors have delivered that are together at the end.
func (g *agreement) closeAccounts(struct{}) {
	for _, n := range g.nodes {
		if n.up && g.lied && g.converged && g.failure == nil {
			g.closeAccount(n, nil)
		}
	}
}

// recoveryFromLies is how long it can take after a lie until all are together and deliver.
const recoveryFromLies = 3 * time.Second

// sendToAll lets each processor send messages, so that the end of the world shows whether all
// still deliver.
func (w *world) sendToAll() {
	for _, n := range w.nodes {
		w.send(&source{Guarantee: guarantee{any: true}, Size: span{1, 2000}, node: n, left: 4})
	}
}

// compare fails if two processors have delivered different messages, or the ordered ones in
// another order.
func (g *agreement) compare(a, b *companion, ofA, ofB []delivered, when string) {
	for _, ordered := range []bool{true, false} {
		x, y := selected(ofA, ordered), selected(ofB, ordered)
		for i := range max(len(x), len(y)) {
			if i < len(x) && i < len(y) && x[i] == y[i] {
				continue
			}
			g.failf("differ", "%v and %v go together from %v and have delivered other messages %s the transitional event: %s, %s",
				a.node, b.node, b.node.config.ID, when, at(x, i), at(y, i))
			return
		}
	}
}

func at(list []delivered, i int) string {
	if i < len(list) {
		return list[i].String()
	}
	return "nothing"
}

// selected returns the agreed and safe messages in their order, or the others, sorted.
func selected(list []delivered, ordered bool) (some []delivered) {
	for _, d := range list {
		if ordered == (d.guarantee >= wire.Agreed) {
			some = append(some, d)
		}
	}
	if !ordered {
		slices.SortFunc(some, func(a, b delivered) int {
			return cmp.Or(cmp.Compare(a.sender.ID, b.sender.ID), cmp.Compare(a.sender.Incarnation, b.sender.Incarnation),
				cmp.Compare(a.number, b.number), cmp.Compare(a.content, b.content), cmp.Compare(a.guarantee, b.guarantee))
		})
	}
	return some
}
