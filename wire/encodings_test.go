package wire_test

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"stampede/internal/testkit/boundary"
	"stampede/wire"
	"stampede/wire/layout"
)

// tryEncodings calls check with variants of a datagram that a faulty decoder could take for valid ones: those with a
// number that wraps, and those with a second encoding of a valid value. Each is surrounded by values that such a decoder
// refuses, so the search for boundaries does not find it.
func tryEncodings(b []byte, check func([]byte) wire.Verdict) {
	budget := 8 << 20 // bytes of all variants, which keeps a long input from taking minutes
	var walk func(parent *layout.Node, lengths []int)
	walk = func(parent *layout.Node, lengths []int) {
		try := func(n *layout.Node, parts [][]byte) {
			for _, part := range parts {
				budget -= len(b)
				check(slices.Clip(splice(b, n.Offset, n.Size, lengths, part)))
			}
		}
		for i := 0; i < len(parent.Fields) && budget > 0; i++ {
			n := &parent.Fields[i]
			if parent.Name == "header" && n.Size > 2 { // These would be the same work for every input.
				continue
			}
			try(n, encodingsOf(n, b[n.Offset:n.Offset+n.Size]))
			if n.Count != "" && len(n.Fields) > 0 {
				count := parent.Field(n.Count)
				try(count, wrappingCounts(count.Size, n.Fields[0].Size))
			}
			if n.Name == "length" && parent.Name != "header" {
				lengths = append(slices.Clip(lengths), n.Offset)
			}
			walk(n, lengths)
		}
	}
	root, _ := layout.Read(b)
	walk(root, []int{4}) // The length in the header is at this offset.

	check(slices.Concat(b, make([]byte, 1<<16))) // Its size wraps to the length in the header.
}

// encodingsOf returns replacements for a field or record whose bytes are b.
func encodingsOf(n *layout.Node, b []byte) [][]byte {
	switch v := n.Value.(type) {
	case uint64, int64:
		if n.Type == "leb128" {
			return wrappingLEB128(v.(uint64))
		}
		return flippedBits(b)
	case []byte:
		if n.Name == "padding" {
			return nonzeroPaddings(len(b))
		}
		return flippedBits(b)
	}
	switch {
	case n.List:
		return swappedEntries(n, b)
	case n.Type == "address":
		return specialAddresses()
	}
	return nearlyZeroRecords(n, b)
}

// flippedBits returns copies of b that differ in one bit of the last eight bytes. A decoder may mask that bit, or lose it
// in a conversion or a product. In a bitmap, it may be one that is left over.
func flippedBits(b []byte) (all [][]byte) {
	for bit := 8 * max(len(b)-8, 0); bit < 8*len(b); bit++ {
		flipped := slices.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		all = append(all, flipped)
	}
	return all
}

// wrappingCounts returns the smallest counts whose product with an odd size overflows; flippedBits covers even sizes.
// A decoder may multiply by the least size that an entry can have, so it covers all up to entryBytes.
func wrappingCounts(countBytes, entryBytes int) (all [][]byte) {
	count := boundary.Number(make([]byte, countBytes), 0, countBytes)
	for size := 3; size <= min(entryBytes, 128); size += 2 {
		all = append(all, count.With(count.Max/uint64(size)+1))
	}
	return all
}

// wrappingLEB128 returns the numbers that equal v in their lowest 8, 16, 32 or 64 bits.
func wrappingLEB128(v uint64) (all [][]byte) {
	for _, bits := range []int{8, 16, 32} {
		all = append(all, binary.AppendUvarint(nil, v+1<<bits))
	}
	long := binary.AppendUvarint(nil, v|1<<63)[:9] // the lowest 63 bits
	highest := byte(v >> 63)
	return append(all, slices.Concat(long, []byte{highest | 2}), slices.Concat(long, []byte{highest | 0x80, 1}))
}

// nonzeroPaddings returns paddings of size bytes, and longer ones, with one byte that is not 0. A decoder may
// compare words or blocks, so that byte is on either side of a power of two.
func nonzeroPaddings(size int) (all [][]byte) {
	for _, length := range []int{size, 600} {
		for block := 1; block < length; block *= 2 {
			for _, at := range []int{block - 1, block} {
				padding := make([]byte, length)
				padding[at] = 1
				all = append(all, padding)
			}
		}
	}
	return all
}

// swappedEntries returns a list, whose bytes are b, with its last two entries swapped. Most lists have only one valid order.
func swappedEntries(list *layout.Node, b []byte) [][]byte {
	n := len(list.Fields)
	if n < 2 {
		return nil
	}
	previous, last := list.Fields[n-2].Offset-list.Offset, list.Fields[n-1].Offset-list.Offset
	return [][]byte{slices.Concat(b[:previous], b[last:], b[previous:last])}
}

// specialAddresses returns addresses that could be taken for none, or for one of the other family.
func specialAddresses() (all [][]byte) {
	for _, text := range []string{"0.0.0.0", "::", "::192.0.2.1", "::ffff:192.0.2.1", "::ffff:0.0.0.0"} {
		ip := netip.MustParseAddr(text)
		family := byte(6)
		if ip.Is4() {
			family = 4
		}
		for port := range byte(2) {
			all = append(all, slices.Concat([]byte{family}, ip.AsSlice(), []byte{port, 0}))
		}
	}
	return all
}

// nearlyZeroRecords returns a record, whose bytes are b, with all fields 0, and with all but one. A decoder may take
// these for an absent record.
func nearlyZeroRecords(record *layout.Node, b []byte) [][]byte {
	all := [][]byte{make([]byte, len(b))}
	for _, f := range record.Fields {
		if f.Size > 0 {
			one := make([]byte, len(b))
			one[f.Offset-record.Offset] = 1
			all = append(all, one)
		}
	}
	return all
}
