package ipc

import (
	"math"
	"slices"

	"stampede/wire"
)

// maxRunBytes is the length at which RunWriter ends a run. A client copies a whole record if that wraps around the end of
// its ring.
const maxRunBytes = 8 << 10

// RunWriter gathers messages in a record of kind KindRun at the end of a buffer. The record is complete after each call,
// so the caller may append other records at any time, which ends the run. The zero value is ready for an empty buffer.
type RunWriter struct {
	Sparse bool // whether the runs may skip numbers

	start, end  int    // bounds of the run in the buffer, without its padding
	padded      int    // end of the run with its padding
	first, next uint64 // number of its first message, and the number after its last one
	sender      wire.Member
}

// Append appends a message to the buffer. It must go to the groups of the previous message there. It joins the last record
// if it can, and otherwise begins a run.
func (w *RunWriter) Append(buf *[]byte, sender wire.Member, m *wire.Message) {
	*buf = slices.Grow(*buf, messageBytes+FrameBytes+len(m.Body)+align)
	if sender == w.sender && w.TryAppend(buf, m) {
		return
	}
	w.start = len(*buf)
	head := Message{Run: true, SameGroups: true, Sparse: w.Sparse, Sender: sender.ID, Incarnation: sender.Incarnation, Number: m.Number}
	*buf, _ = head.AppendHead(*buf)
	w.end, w.padded = len(*buf), len(*buf)
	w.first, w.next = m.Number, m.Number
	w.sender = sender
	w.TryAppend(buf, m)
}

// TryAppend is Append for a message that also has the sender of the previous one. It reports false, and does nothing, if
// the message cannot join the last record, or if the buffer would have to grow.
func (w *RunWriter) TryAppend(buf *[]byte, m *wire.Message) bool {
	b, offset := *buf, m.Number-w.first
	end := w.end + FrameBytes + len(m.Body)
	isOpen := w.padded == len(b) && w.end > 0 && w.end-w.start < maxRunBytes
	if !isOpen || end+align > cap(b) || offset > math.MaxUint16 {
		return false
	}
	if !w.Sparse {
		if m.Number != w.next {
			return false
		}
		offset = 0 // A reader is faster if the headers are equal.
	}
	b = b[:end+align]
	frame := b[w.end:]
	wire.AppendMessage(frame[:0], m.Guarantee, uint16(offset), m.Origin, len(m.Body))
	le.PutUint64(b[end:], 0) // the padding
	le.PutUint32(b[w.start:], uint32(end-w.start))
	w.end = end
	w.padded = w.start + Padded(end-w.start)
	w.next = m.Number + 1
	*buf = (*buf)[:w.padded]
	copy(frame[FrameBytes:], m.Body)
	return true
}
