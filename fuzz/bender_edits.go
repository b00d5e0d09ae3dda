package fuzz

import (
	"fmt"
	"slices"

	"stampede/wire"
	"stampede/wire/layout"
)

// The edits in this file keep the counts and sizes within a datagram consistent, so that only a receiver's state can
// show that something is wrong.

// choose returns a place. Each field of the format is equally likely, however often the datagram has it, except
// that those of the header, which all datagrams have, are chosen less often.
func (x *bender) choose() *place {
	places := x.places[x.inHeader:]
	if len(places) == 0 || x.r.IntN(5) == 0 {
		places = x.places[:x.inHeader]
	}
	distinct := make([]*place, 0, 64)
	for _, i := range x.r.Perm(len(places)) {
		name := places[i].name()
		if !slices.ContainsFunc(distinct, func(p *place) bool { return p.name() == name }) {
			distinct = append(distinct, &places[i])
		}
	}
	p := oneOf(x.r, distinct...)
	for i := range p.parent.Fields {
		if list := &p.parent.Fields[i]; list.Count == p.node.Name { // the validator refuses a count that does not match its list
			return &place{list, p.parent, p.frame}
		}
	}
	return p
}

// find returns a number with this name, if possible one with this value, or nil.
func (x *bender) find(name fieldName, value uint64) (found *place) {
	for i := range x.places {
		p := &x.places[i]
		if v, ok := p.node.Value.(uint64); ok && p.name() == name && (found == nil || v == value) {
			found = p
		}
	}
	return found
}

// otherValue returns a boundary, or a value from this datagram or its neighbour.
func (x *bender) otherValue(p *place, neighbour []byte) uint64 {
	old := numberAt(x.b, p.node)
	switch x.r.IntN(8) {
	case 0:
		if q := newBender(nil, neighbour).find(p.name(), 0); q != nil {
			return numberAt(neighbour, q.node)
		}
	case 1:
		other := oneOf(x.r, oneOf(x.r, x.places...).node, &p.parent.Fields[x.r.IntN(len(p.parent.Fields))])
		v, ok := other.Value.(uint64)
		if !ok {
			v = uint64(other.Size)
		}
		return oneOf(x.r, v, v, v+1, v-1, old+v, old-v, -v) & highest(p.node.Size)
	}
	switch {
	case p.node.Type == "leb128":
		return boundaryValue(x.r, old, oneOf(x.r, 2, 4, 8))
	case p.node.Type == "x8" && x.r.IntN(4) > 0:
		return old ^ 1<<x.r.IntN(8)
	}
	return boundaryValue(x.r, old, p.node.Size)
}

// editText changes the size or the contents of a field of bytes.
func (x *bender) editText(p *place, text []byte) string {
	n := len(text)
	if p.node.Type != "bytes" || x.r.IntN(4) == 0 {
		copy(x.b[p.node.Offset:], withBoundary(x.r, text))
		return "a number in it changes"
	}
	size := oneOf(x.r, x.r.IntN(6), max(n-1, 0), n+1, x.r.IntN(n+1), n+x.r.IntN(2000))
	x.setText(p, resized(text, size))
	return fmt.Sprintf("%d bytes become %d", n, size)
}

// setText replaces a field of bytes. If they are part of a whole, the size of that mostly changes with them.
func (x *bender) setText(p *place, text []byte) {
	if total := p.parent.Field("total"); total != nil && x.r.IntN(4) > 0 {
		x.b = withNumber(x.b, total, numberAt(x.b, total)+uint64(len(text)-p.node.Size))
	}
	x.replace(p, p.node.Offset, p.node.Offset+p.node.Size, text)
}

// editList cuts a list, or extends it with entries whose first number ascends, as that of most lists must.
func (x *bender) editList(p *place) string {
	entries := p.node.Fields
	if len(entries) > 0 && (p.node.Name == "frames" || x.r.IntN(2) == 0) {
		return x.list(p)
	}
	n := oneOf(x.r, 0, 1, len(entries)+1, len(entries)+1+x.r.IntN(10))
	end := p.node.Offset + p.node.Size
	if n < len(entries) {
		x.replace(p, entries[n].Offset, end, nil)
	} else {
		x.replace(p, end, end, x.moreEntries(p.node, n-len(entries)))
	}
	if count := p.parent.Field(p.node.Count); count != nil {
		x.b = withNumber(x.b, count, uint64(n))
	}
	return fmt.Sprintf("%d entries become %d", len(entries), n)
}

// moreEntries returns n entries to append to a list.
func (x *bender) moreEntries(list *layout.Node, n int) (more []byte) {
	if len(list.Fields) == 0 {
		for i := range n {
			more = appendRecord(more, x.r, list.Type, uint64(i+1))
		}
		return more
	}
	last := &list.Fields[len(list.Fields)-1]
	first := last
	for len(first.Fields) > 0 {
		first = &first.Fields[0]
	}
	for i := range uint64(n) {
		more = append(more, encodeNumber(first, numberAt(x.b, first)+i+1)...)
		more = append(more, x.b[first.Offset+first.Size:last.Offset+last.Size]...)
	}
	return more
}

// compressedPiece returns the bytes of a fragment that begins a compressed message or batch, or nil.
func (x *bender) compressedPiece() *place {
	i := slices.IndexFunc(x.places, func(p place) bool {
		if p.node.Name != "piece" {
			return false
		}
		f := x.frameAt(&p)
		return f.Offset == 0 && f.Codec != wire.CodecNone && f.Codec < wire.NumCodecs
	})
	if i < 0 {
		return nil
	}
	return &x.places[i]
}

func (x *bender) frameAt(p *place) (f wire.Frame) {
	frames := wire.NewFrameReader(x.b[p.frame.Offset:], 1)
	frames.Next(&f)
	return f
}
