package journal

import (
	"bytes"
	"encoding/binary"
	"slices"

	"stampede/internal/replication"
)

// spanBytes is the length at which a span ends. Tests change it.
var spanBytes = 256 << 10

// span locates consecutive entries of one epoch in one log file.
type span struct {
	first, last uint64            // indexes of the entries
	head        replication.Entry // the first entry; it has its body only if IsControl holds
	file        uint64            // number of the log file
	offset      int64             // file offset of the record that has the first entry
	bytes       int               // approximate length of the entries; 0 if the span comes from a header
}

// index locates the entries of the log in its files.
type index struct {
	spans  []span // ascending, without gaps
	sealed bool   // whether replaced entries follow the last span in its file, so that it must not grow
}

// add notes a write in the record at an offset of a file.
func (x *index) add(w *replication.Write, file uint64, offset int64) {
	if w.First == 0 {
		return
	}
	if w.Snapshot.Index > 0 { // it is another replica's, so the entries before it may never have been committed
		x.spans = nil
	}
	x.endAt(w.First - 1)
	for i, e := range w.Entries {
		n, at, control := len(x.spans)-1, w.First+uint64(i), e.IsControl()
		if n < 0 || control || x.sealed || !x.spans[n].accepts(file, e.Epoch) {
			head := replication.Entry{Epoch: e.Epoch}
			if control {
				head.Kind, head.Body = e.Kind, bytes.Clone(e.Body)
			}
			x.spans, x.sealed = append(x.spans, span{first: at, head: head, file: file, offset: offset}), false
			n++
		}
		x.spans[n].last = at
		x.spans[n].bytes += entryBytes(e)
	}
}

// entryBytes returns the approximate length of an entry in a log file.
func entryBytes(e replication.Entry) int { return len(e.Body) + frameBytes }

func (s *span) accepts(file, epoch uint64) bool {
	return s.file == file && s.head.Epoch == epoch && s.bytes < spanBytes
}

// endAt makes the log end at an index. If it ends earlier, a snapshot has replaced all of it.
func (x *index) endAt(last uint64) {
	for n := len(x.spans) - 1; n >= 0 && x.spans[n].last != last; n-- {
		x.sealed = true
		if s := &x.spans[n]; s.first <= last && last < s.last {
			s.last = last
			return
		}
		x.spans = x.spans[:n]
	}
}

// between returns a copy of the spans of the entries after one index, up to another.
func (x *index) between(after, last uint64) (spans []span) {
	for _, s := range x.spans {
		if s.first <= after {
			s.first, s.head = after+1, replication.Entry{Epoch: s.head.Epoch}
		}
		if s.last = min(s.last, last); s.first <= s.last {
			spans = append(spans, s)
		}
	}
	return spans
}

// compact forgets the entries up to a snapshot, except for the last spans that fit into trail bytes.
func (x *index) compact(snapshot, last uint64, trail int) {
	x.endAt(last)
	for _, s := range slices.Backward(x.between(0, snapshot)) {
		if trail -= s.bytes; trail < 0 || s.bytes == 0 {
			x.spans = x.between(s.last, last)
			return
		}
	}
}

// start returns the index before the first entry that can be read, in a log that ends at last.
func (x *index) start(last uint64) uint64 {
	if len(x.spans) == 0 {
		return last
	}
	return x.spans[0].first - 1
}

// summary encodes the spans of a file for the header of the next one. They take the form of entries, because release
// 0.4.0 and older accept entries in a header, and ignore them.
// The summary has no file of its own, because that file would have to be made crash-safe.
func (x *index) summary(file uint64) (summary []replication.Entry) {
	for _, s := range x.spans {
		if s.file == file {
			b := binary.AppendUvarint(binary.AppendUvarint(nil, s.first), s.last-s.first)
			s.head.Body = append(binary.AppendUvarint(b, uint64(s.offset)), s.head.Body...)
			summary = append(summary, s.head)
		}
	}
	return summary
}

// addSummary notes the spans of a file that is not read.
func (x *index) addSummary(summary []replication.Entry, file uint64) error {
	for _, e := range summary {
		d := decoder{rest: e.Body}
		s := span{first: d.number(), last: d.number(), offset: int64(d.number()), file: file, head: e}
		if s.last += s.first; d.err != nil || s.first == 0 || s.last < s.first || s.offset < 0 {
			return errFormat
		}
		s.head.Body = d.rest
		x.endAt(s.first - 1)
		x.spans = append(x.spans, s)
	}
	return nil
}
