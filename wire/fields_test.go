package wire_test

import (
	"bytes"
	"encoding/binary"
	"math"
	"regexp"
	"slices"
	"testing"

	"stampede/internal/testkit/boundary"
	"stampede/wire"
	"stampede/wire/layout"
)

// FuzzFields makes the checks of FuzzCheck with the boundary values of each field, size and list of a datagram,
// and with the variants of tryEncodings.
func FuzzFields(f *testing.F) {
	for _, b := range wire.FuzzSeeds() {
		f.Add(shorten(b))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < wire.HeaderBytes || len(b) > wire.MaxDatagramBytes {
			return
		}
		defer func() {
			if b != nil { // after a failure or a panic
				t.Logf("datagram %x", b)
			}
		}()
		original := wire.WithValidHeader(b)
		check := func(variant []byte) wire.Verdict {
			b = variant
			v := wire.CheckDatagram(t, b)
			if v == wire.OK && len(b) < len(original) { // what it lacks must not remain from the original
				wire.CheckReuse(t, original, b)
			}
			if t.Failed() {
				t.FailNow()
			}
			return v
		}
		boundary.Explore(original, fieldsOf, check)
		tryEncodings(original, check)
		b = nil
	})
}

// unchecked are the fields of the header that CheckDatagram accepts with any value. FuzzCheck varies them.
var unchecked = []string{"backlog", "check", "cluster", "aru", "released", "stable"}

// datagramFields collects the fields of the datagram b.
type datagramFields struct {
	b    []byte
	all  []boundary.Field
	long []boundary.Field // lists with more entries than a seed needs
}

func fieldsOf(b []byte) []boundary.Field { return readFields(b).all }

// shorten cuts long lists to two entries, which have the same boundaries and take less time.
func shorten(b []byte) []byte {
	if long := readFields(b).long; long != nil {
		return shorten(long[len(long)-1].With(2))
	}
	return b
}

func readFields(b []byte) *datagramFields {
	d := datagramFields{b: b}
	root, _ := layout.Read(b)
	lengths := []int{4} // offsets of the length fields; the header's is at 4
	d.walk(root, lengths)
	d.addPart(0, len(b), lengths, boundary.Size(b, len(b)+100))
	return &d
}

// addPart adds a field whose method With returns a replacement for size bytes at an offset. lengths has the offsets of
// the length fields that count these bytes.
func (d *datagramFields) addPart(offset, size int, lengths []int, f boundary.Field) {
	part := f.With
	f.With = func(v uint64) []byte { return splice(d.b, offset, size, lengths, part(v)) }
	d.all = append(d.all, f)
}

// splice returns a copy of a datagram in which part replaces size bytes at an offset. It adjusts the length fields
// whose offsets are in lengths.
func splice(datagram []byte, offset, size int, lengths []int, part []byte) []byte {
	b := slices.Concat(datagram[:offset], part, datagram[offset+size:])
	for _, at := range lengths {
		if at+2 <= len(b) {
			binary.LittleEndian.PutUint16(b[at:], binary.LittleEndian.Uint16(b[at:])+uint16(len(part)-size))
		}
	}
	return b
}

func (d *datagramFields) walk(parent *layout.Node, lengths []int) {
	if length := parent.Field("length"); length != nil && parent.Name != "header" {
		lengths = append(slices.Clip(lengths), length.Offset)
		body := d.b[length.Offset+2 : parent.Offset+parent.Size]
		d.addPart(length.Offset+2, len(body), lengths, boundary.Size(body, len(body)+40))
	}
	if parent.Type == "address" && parent.Size > 0 { // its family decides its size
		d.addPart(parent.Offset, parent.Size, lengths, boundary.Field{Value: uint64(d.b[parent.Offset]), Max: 6, Dense: 6,
			With: func(family uint64) []byte {
				return bytes.Repeat([]byte{byte(family)}, 1+map[uint64]int{4: 4 + 2, 6: 16 + 2}[family])
			}})
	}
	for i := range parent.Fields {
		n := &parent.Fields[i]
		if parent.List && parent.Name != "frames" && 1 < i && i < len(parent.Fields)-1 {
			continue // it is like the second entry
		}
		switch v := n.Value.(type) {
		case nil:
			if d.walk(n, lengths); n.List && len(n.Fields) > 0 {
				d.addList(n, parent.Field(n.Count), lengths)
			}
		case []byte:
			if n.Type != "bytes" {
				break
			}
			size := boundary.Size(v, len(v)+100)
			if size.Dense = 9; n.Name == "payload" && parent.Size == len(d.b)-wire.HeaderBytes {
				// Huge datagrams are slow, so only a lone message grows that far.
				size.Max = uint64(len(v) + max(wire.MaxDatagramBytes-len(d.b), 0))
			}
			if d.addPart(n.Offset, n.Size, lengths, size); n.Size > 0 {
				d.all = append(d.all, boundary.Number(d.b, n.Offset, 1), boundary.Number(d.b, n.Offset+n.Size-1, 1))
			}
		case uint64:
			if n.Type == "leb128" {
				d.addLEB128(n, v, lengths)
				break
			}
			if parent.Name == "header" && slices.Contains(unchecked, n.Name) {
				break
			}
			f := boundary.Number(d.b, n.Offset, n.Size)
			if f.Choice = n.Label != ""; f.Choice {
				f.Dense = map[string]uint64{"kind": wire.NumKinds, "type": wire.NumFrameTypes, "flags": 64}[n.Name]
			}
			d.all = append(d.all, f)
		}
	}
}

// addLEB128 adds the value of a number, and how many needless bytes its encoding has.
func (d *datagramFields) addLEB128(n *layout.Node, value uint64, lengths []int) {
	encode := func(v uint64) []byte { return binary.AppendUvarint(nil, v) }
	d.addPart(n.Offset, n.Size, lengths, boundary.Field{Value: value, Max: math.MaxUint64, With: encode})
	d.addPart(n.Offset, n.Size, lengths, boundary.Field{Max: 10, With: func(needless uint64) []byte {
		b := encode(value)
		for range needless {
			b[len(b)-1] |= 0x80
			b = append(b, 0)
		}
		return b
	}})
}

// addList adds the number of entries of a list, which grows by copies of its last one. count may be nil.
func (d *datagramFields) addList(list, count *layout.Node, lengths []int) {
	n, from, end := uint64(len(list.Fields)), list.Offset, list.Offset+list.Size
	most := max(n+1, min(12, uint64(256/max(list.Fields[n-1].Size, 1))))
	if count != nil {
		from = count.Offset
	}
	d.addPart(from, end-from, lengths, boundary.Field{Value: n, Max: most, Dense: min(n, 16), With: func(v uint64) []byte {
		b := slices.Concat(d.b[from:end], bytes.Repeat(d.b[list.Fields[n-1].Offset:end], int(max(v, n)-n)))
		if v < n {
			b = b[:list.Fields[v].Offset-from]
		}
		if count != nil {
			return boundary.Number(b, 0, count.Size).With(v)
		}
		return b
	}})
	if n > 2 && list.Name != "frames" || n > 2*wire.NumFrameTypes {
		d.long = append(d.long, d.all[len(d.all)-1])
	}
}

// A new kind, frame or record needs a seed that is still valid after its header was repaired.
func TestSeedsReachEveryDecoder(t *testing.T) {
	seen := map[string]bool{"seal": true, "fresh_seal": true} // package seal has its target
	var note func(n *layout.Node)
	note = func(n *layout.Node) {
		if seen[n.Label] = true; n.Fields != nil {
			seen[n.Name], seen[n.Type] = true, true
		}
		for i := range n.Fields {
			note(&n.Fields[i])
		}
	}
	for _, b := range wire.FuzzSeeds() {
		if repaired := wire.WithValidHeader(b); repaired[1] != b[1] || wire.CheckDatagram(t, repaired) != wire.OK {
			t.Errorf("a seed is changed or refused: %s", wire.Dump(b))
		}
		root, _ := layout.Read(b)
		note(root)
	}
	wanted := regexp.MustCompile(`(?m)^\w+`).FindAllString(layout.Format, -1)
	for k := wire.KindStream; k < wire.NumKinds; k++ {
		wanted = append(wanted, k.String())
	}
	for _, name := range wanted {
		if !seen[name] {
			t.Errorf("no seed has a %s", name)
		}
	}
}
