package journal

import (
	"bytes"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/boundary"
)

// FuzzBoundaries gives the decoders of records the boundary values of their fields. A record that is accepted must
// survive encoding, and be refused if it is a byte shorter or longer. Its lists are accepted up to their limits.
func FuzzBoundaries(f *testing.F) {
	f.Add(appendPreamble(nil, plainFormat, 5))
	f.Add(headerWith(0, 0))
	f.Add(headerWith(3, 2))
	f.Fuzz(func(t *testing.T, b []byte) {
		boundary.Explore(b, fieldsOf, func(b []byte) bool {
			format, _, err := readPreamble(b)
			formats := []uint32{plainFormat, versionedFormat}
			isPreamble := len(b) >= 24 && slices.ContainsFunc(formats, func(f uint32) bool {
				return bytes.HasPrefix(b, appendPreamble(nil, f, 0)[:16])
			})
			if (err == nil) != isPreamble {
				t.Fatalf("as a preamble, %x has the format %d: %v", b, format, err)
			}
			h, err := readHeader(b)
			if err != nil {
				return isPreamble
			}
			encoded := slices.Clip(h.append(nil))
			again, err := readHeader(encoded)
			_, shorter := readHeader(slices.Clip(b[:len(b)-1]))
			_, longer := readHeader(append(b, 0))
			if err != nil || shorter == nil || longer == nil || len(encoded) > len(b) || !reflect.DeepEqual(again, h) {
				t.Fatalf("%x comes back as %x: %v; shorter: %v; longer: %v", b, encoded, err, shorter, longer)
			}
			return true
		})
		lists := func(b []byte) []boundary.Field {
			return []boundary.Field{boundary.Number(b, 0, 1), boundary.Number(b, 1, 1)}
		}
		boundary.Explore([]byte{byte(len(b) % 7), byte(len(b) % 5)}, lists, func(counts []byte) bool {
			return checkLists(t, int(counts[0]), int(counts[1]))
		})
	})
}

// fieldsOf takes each byte near the start of b also for a number of variable length.
func fieldsOf(b []byte) []boundary.Field {
	fields := boundary.Guess(b)
	for i := range min(len(b), 64) {
		fields = append(fields, boundary.Field{Value: uint64(b[i]), Max: math.MaxUint64, With: func(v uint64) []byte {
			return slices.Concat(b[:i], binary.AppendUvarint(nil, v), b[i+1:])
		}})
	}
	return fields
}

func writeWith(voters, entries int) replication.Write {
	w := replication.Write{
		Snapshot: replication.SnapshotInfo{Index: uint64(voters), Voters: make([]uint32, voters)},
		Entries:  slices.Repeat([]replication.Entry{{Epoch: 1, Body: []byte("entry")}}, entries),

		Counts: entries%2 == 0}
	return w
}

func headerWith(voters, entries int) []byte {
	return (&header{service: "service", state: writeWith(voters, entries)}).append(nil)
}

func checkLists(t *testing.T, voters, entries int) (valid bool) {
	const maxEntries = 20
	w := writeWith(voters, entries)
	b := appendWrite(nil, &w)
	d := decoder{rest: b, mostEntries: maxEntries}
	w, valid = d.write(), voters <= replication.MaxVoters && entries <= maxEntries
	if (d.err == nil) != valid || valid && !bytes.Equal(appendWrite(nil, &w), b) {
		t.Fatalf("%d voters and %d entries come back as %+v: %v", voters, entries, w, d.err)
	}
	if _, err := readHeader(headerWith(voters, entries)); valid && err != nil {
		t.Fatalf("a header with %d voters and %d entries: %v", voters, entries, err)
	}
	return valid
}
