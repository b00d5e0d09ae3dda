package fuzz

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"stampede/wire"
	"stampede/wire/layout"
)

// editor changes one datagram of a conversation. It finds the fields with package layout, so it covers new ones, too.
type editor struct {
	encoder wire.Encoder
	decoder wire.Decoder
}

// edit returns the datagram of x with one change, and describes it. field is nil unless a number was set.
func (e *editor) edit(x *bender, neighbour []byte) (edited []byte, what string, field *fieldChange) {
	if x.r.IntN(16) == 0 {
		return withRandomBody(x.r, x.b, neighbour), "random body", nil
	}
	p := x.choose()
	if piece := x.compressedPiece(); piece != nil && x.r.IntN(3) == 0 {
		p = piece
		what = e.editCompressed(x, p)
	} else if p.node.List {
		what = x.editList(p)
	} else if text, ok := p.node.Value.([]byte); ok {
		what = x.editText(p, text)
	} else {
		field = &fieldChange{p.name(), numberAt(x.b, p.node), x.otherValue(p, neighbour)}
		return withNumber(x.b, p.node, field.value), field.String(), field
	}
	Repair(x.b)
	return x.b, fmt.Sprintf("%v: %s", p.name(), what), nil
}

// editCompressed changes the first fragment of a compressed message or batch: its lengths, what follows it, or its
// contents, which no change of the compressed bytes would leave decodable.
func (e *editor) editCompressed(x *bender, p *place) string {
	f := x.frameAt(p)
	n, _ := wire.DecodedLen(f.Body)
	plain := make([]byte, min(n, wire.MaxBatchBytes))
	_, err := e.decoder.Decode(plain, f.Body, f.Codec)
	switch choice := x.r.IntN(8); {
	case err != nil || choice < 2:
		x.setText(p, withBoundary(x.r, f.Body))
		return "a number in the compressed bytes changes"
	case choice == 2:
		more := e.encoder.Encode(nil, make([]byte, oneOf(x.r, 1, 2*wire.MaxBatchBytes)), f.Codec)[wire.CodedHeaderBytes:]
		x.setText(p, slices.Concat(f.Body, oneOf(x.r, more, withBoundary(x.r, more))))
		return "a second compressed block follows"
	case choice == 3:
		plain = resized(plain, oneOf(x.r, 0, 1, max(n-1, 0), n+1, maxMessage+1, wire.MaxBatchBytes+1))
	default:
		plain = withBoundary(x.r, plain)
	}
	x.setText(p, e.encoder.Encode(nil, plain, f.Codec))
	return "other contents are compressed"
}

// withRandomBody returns the header of b with a random body of any kind. Most fields that b or its neighbour also
// has get the value from there, so that the result refers to the present members and configuration.
func withRandomBody(r *rand.Rand, b, neighbour []byte) []byte {
	h := headerOf(b)
	h.Kind = oneOf(r, h.Kind, wire.Kind(1+r.IntN(wire.NumKinds-1)))
	random, first := wire.AppendRandom(make([]byte, wire.HeaderBytes), r, h.Kind)
	h.First = first
	wire.PutHeader(random, &h)
	x := newBender(r, random[:min(len(random), 1500)])
	model := newBender(r, oneOf(r, b, neighbour))
	for _, p := range x.places[x.inHeader:min(len(x.places), 40)] {
		if q := model.find(p.name(), 0); q != nil && !p.isSize() && r.IntN(8) > 0 {
			copy(x.b[p.node.Offset:][:p.node.Size], model.b[q.node.Offset:][:q.node.Size])
		}
	}
	Repair(x.b)
	return x.b
}

// fieldName identifies a field of the format.
type fieldName struct{ record, field string }

func (n fieldName) String() string { return n.record + "." + n.field }

// fieldChange gives a field another value.
type fieldChange struct {
	name       fieldName
	old, value uint64
}

func (c *fieldChange) String() string {
	return fmt.Sprintf("%v: %d becomes %d", c.name, c.old, c.value)
}

// apply changes the field by the same amount in another datagram, if that has it.
func (c *fieldChange) apply(b []byte) (changed []byte, what string) {
	p := newBender(nil, b).find(c.name, c.old)
	if p == nil {
		return b, ""
	}
	old := numberAt(b, p.node)
	again := fieldChange{c.name, old, old + c.value - c.old}
	return withNumber(b, p.node, again.value), again.String()
}

func numberAt(b []byte, n *layout.Node) uint64 {
	if v, ok := n.Value.(uint64); ok {
		return v
	}
	return binary.LittleEndian.Uint64(resized(b[n.Offset:][:n.Size], 8))
}

// withNumber returns a repaired copy of the datagram b in which a field has the value v, as far as that fits.
func withNumber(b []byte, n *layout.Node, v uint64) []byte {
	b = slices.Concat(b[:n.Offset], encodeNumber(n, v), b[n.Offset+n.Size:])
	Repair(b)
	return b
}

func encodeNumber(n *layout.Node, v uint64) []byte {
	if n.Type == "leb128" {
		return binary.AppendUvarint(nil, v)
	}
	return resized(binary.LittleEndian.AppendUint64(nil, v), n.Size)
}

// boundaryValue returns a value at which a check of a number of so many bytes is likely to be wrong.
func boundaryValue(r *rand.Rand, old uint64, size int) uint64 {
	power := uint64(1) << r.IntN(8*min(size, 8))
	top := highest(size)
	return top & oneOf(r, 0, r.Uint64N(5), r.Uint64N(10), old+1, old-1, old+r.Uint64N(17)-8, oneOf(r, old*2, old/2),
		old^power, power-1+r.Uint64N(3), top, top-r.Uint64N(4), top/2+r.Uint64N(2))
}

// highest returns the highest number of so many bytes.
func highest(size int) uint64 { return 1<<(8*size) - 1 }

// withBoundary returns a copy of b, whose format is unknown, with a boundary value near its beginning, where headers are.
func withBoundary(r *rand.Rand, b []byte) []byte {
	b = bytes.Clone(b)
	rest := b[min(oneOf(r, 0, r.IntN(10), r.IntN(10), r.IntN(len(b)+1)), len(b)):]
	size := oneOf(r, 1, 2, 4)
	v := boundaryValue(r, binary.LittleEndian.Uint64(resized(rest, 8)), size)
	copy(rest, binary.LittleEndian.AppendUint64(nil, v)[:size])
	return b
}

// resized returns a copy of b that is cut or padded to n bytes.
func resized(b []byte, n int) []byte {
	c := make([]byte, n)
	copy(c, b)
	return c
}

// appendRecord appends a record of layout.Format that begins with first, and goes on with small numbers. The record is
// invalid if it should have other fields than numbers.
func appendRecord(dst []byte, r *rand.Rand, record string, first uint64) []byte {
	_, fields, _ := strings.Cut(layout.Format, "\n"+record+"\n")
	fields, _, _ = strings.Cut(fields, "\n\n")
	v := first
	for line := range strings.Lines(fields) {
		words := strings.Fields(line)
		if words[0] == "0" || strings.HasSuffix(words[0], "_count") {
			v = 0
		}
		bits, _ := strconv.Atoi(words[1][1:])
		dst = append(dst, encodeNumber(&layout.Node{Type: words[1], Size: bits / 8}, v)...)
		v = 1 + r.Uint64N(8)
	}
	return dst
}
