package replication

import (
	"encoding/binary"
	"math"
)

// reader takes fields from the front of b. After the first field that is not valid, bad is set
// and all fields are 0.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) take(n int) []byte {
	if r.bad || n < 0 || n > len(r.b) {
		r.bad, r.b = true, nil
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *reader) bool() bool {
	b := r.byte()
	r.bad = r.bad || b > 1
	return b == 1
}

func (r *reader) fixed() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *reader) uint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		n = -1
	}
	if r.take(n) == nil {
		return 0
	}
	return v
}

func (r *reader) id() uint32 {
	v := r.uint()
	if v > 1<<32-1 {
		r.bad = true
		return 0
	}
	return uint32(v)
}

// version reads a version, which fits into an int on all platforms.
func (r *reader) version() int {
	v := r.uint()
	if v > math.MaxInt32 {
		r.bad = true
		return 0
	}
	return int(v)
}

// count reads the number of elements that follow, of at least size bytes each. So memory for them
// is in proportion to the message.
func (r *reader) count(size int) int {
	n := r.uint()
	if n > uint64(len(r.b)/size) {
		r.bad = true
		return 0
	}
	return int(n)
}

// ids reads an ascending list of at most MaxVoters IDs without 0.
func (r *reader) ids() []uint32 {
	n := r.count(1)
	if n > MaxVoters {
		r.bad, n = true, 0
	}
	ids := make([]uint32, n)
	var last uint32
	for i := range ids {
		ids[i] = r.id()
		r.bad = r.bad || ids[i] <= last
		last = ids[i]
	}
	return ids
}

func (r *reader) position() position { return position{r.uint(), r.uint()} }

func (r *reader) bytes() []byte { return r.take(r.count(1)) }

func (r *reader) identity() string {
	b := r.bytes()
	r.bad = r.bad || len(b) > MaxIdentity
	return string(b)
}

func (r *reader) snapshot() SnapshotInfo {
	s := SnapshotInfo{Index: r.uint(), Epoch: r.uint(), Voters: r.ids(), Bytes: int64(r.uint()), Sum: r.fixed()}
	r.bad = r.bad || s.Bytes <= 0 || s.Index == 0 || len(s.Voters) == 0
	return s
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendUints(b []byte, list ...uint64) []byte {
	for _, v := range list {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func appendFixed(b []byte, list ...uint64) []byte {
	for _, v := range list {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func appendIDs(b []byte, ids []uint32) []byte {
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return b
}

func appendText(b []byte, s string) []byte { return append(appendUints(b, uint64(len(s))), s...) }

func appendPosition(b []byte, p position) []byte { return appendUints(b, p.epoch, p.index) }

func appendSnapshot(b []byte, s *SnapshotInfo) []byte {
	b = appendUints(b, s.Index, s.Epoch)
	b = appendIDs(b, s.Voters)
	b = appendUints(b, uint64(s.Bytes))
	return binary.LittleEndian.AppendUint64(b, s.Sum)
}
