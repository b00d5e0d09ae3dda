// Package boundary lets a fuzz target try the boundary values of each field of its input.
//
// A check that is off by one shows at a single value, which random bytes rarely hit, and coverage does not lead
// there. This package needs no list of such values: it finds by bisection where the outcome changes.
package boundary

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
)

// Field is a number in an input, or the size of one of its parts.
type Field struct {
	Value, Max uint64
	Dense      uint64                // all values up to this one are tried
	With       func(v uint64) []byte // returns a copy of the input in which the field is v
}

// Number returns the little-endian number of size bytes at an offset of b.
func Number(b []byte, offset, size int) Field {
	var number [8]byte
	copy(number[:], b[offset:offset+size])
	return Field{binary.LittleEndian.Uint64(number[:]), 1<<(8*size) - 1, 1, func(v uint64) []byte {
		changed := slices.Clone(b)
		copy(changed[offset:offset+size], binary.LittleEndian.AppendUint64(number[:0], v))
		return changed
	}}
}

// Size returns the size of b, which changes by cutting b or by appending zeros.
func Size(b []byte, limit int) Field {
	return Field{uint64(len(b)), uint64(max(limit, len(b))), uint64(min(len(b)+1, 200)), func(v uint64) []byte {
		changed := make([]byte, v)
		copy(changed, b)
		return changed
	}}
}

// Guess returns fields for an input whose format is not described: its size, and numbers at each offset near its start.
func Guess(b []byte) []Field {
	fields := []Field{Size(b, 1<<10)}
	if len(b) >= 4 { // many records begin with their length
		size, length := Size(b, 1<<10), Number(b, 0, 4).Value
		fields = append(fields, Field{size.Value, size.Max, size.Dense, func(v uint64) []byte {
			return Number(size.With(max(v, 4)), 0, 4).With(length + v - size.Value)
		}})
	}
	for _, size := range []int{1, 4} {
		for offset := range min(len(b)-size+1, 160) {
			fields = append(fields, Number(b, offset, size))
		}
	}
	return fields
}

const (
	rounds     = 3       // inputs whose fields one call of Explore tries
	roundBytes = 2 << 20 // bytes of all variants of an input after which its other fields are left out
)

// Explore calls check with b, and with variants in which one field has a boundary value. check returns an outcome,
// such as the reason for refusing the input. Some limits can be reached only if another field is at its own, so
// Explore then goes on from such a variant. The same b always gives the same calls.
func Explore[T comparable](b []byte, fieldsOf func([]byte) []Field, check func([]byte) T) {
	r := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE(b)), 0))
	outcome := check(slices.Clip(b))
	for range rounds {
		fields, work := fieldsOf(b), 0
		var limits []Field
		for _, i := range r.Perm(len(fields)) {
			if work > roundBytes {
				break
			}
			f := fields[i]
			for _, f.Value = range probe(f, outcome, func(v uint64) T {
				variant := slices.Clip(f.With(v)) // so that reading beyond its end panics
				work += len(variant)
				return check(variant)
			}) {
				limits = append(limits, f)
			}
		}
		if limits == nil {
			return
		}
		f := limits[r.IntN(len(limits))]
		b = f.With(f.Value)
	}
}

// probe tries the boundary values of f, whose present value has the outcome usual. It returns other values with that
// outcome at which it is about to change, and the extremes of a size.
func probe[T comparable](f Field, usual T, try func(uint64) T) (limits []uint64) {
	type result struct {
		value   uint64
		outcome T
	}
	var bisect func(low, high result)
	bisect = func(low, high result) {
		switch {
		case low.outcome == high.outcome:
		case high.value-low.value > 1:
			v := low.value + (high.value-low.value)/2
			middle := result{v, try(v)}
			bisect(low, middle)
			bisect(middle, high)
		case low.outcome == usual:
			limits = append(limits, low.value)
		case high.outcome == usual:
			limits = append(limits, high.value)
		}
	}
	values := []uint64{min(f.Value-1, f.Max), f.Value, min(f.Value+1, f.Max), f.Max/2 + 1, f.Max}
	for v := range min(f.Dense, f.Max) + 1 {
		values = append(values, v)
	}
	slices.Sort(values)
	var last result
	for i, v := range slices.Compact(values) {
		next := result{v, usual}
		if v != f.Value {
			next.outcome = try(v)
		}
		if i > 0 {
			bisect(last, next)
		}
		if last = next; f.Dense > 1 && (v == 0 || v == f.Max) && next.outcome == usual {
			limits = append(limits, v)
		}
	}
	return slices.DeleteFunc(limits, func(v uint64) bool { return v == f.Value })
}
