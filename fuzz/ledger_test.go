package fuzz

import (
	"bytes"
	"slices"

	"stampede/wire"
)

// ledger keeps what a receiver has got from one sender, and decides whether a message can be made of that. If a
// datagram has arrived in several versions, any of them may count. It shares no code with reassembly.
type ledger struct {
	frames    []wire.Frame
	datagrams []datagramID
	wholes    map[wholeID]*whole

	overlaps int // how many fragments of a message may replace the end of the one before
}

// datagramID identifies a Stream datagram of one sender.
type datagramID struct{ config, seq uint64 }

// wholeID identifies a datagram that arrives in pieces.
type wholeID struct {
	seq   uint64
	total uint16
}

// whole is a datagram that is being reassembled from pieces.
type whole struct {
	bytes   []byte
	arrived []byte // 1 for each byte that has arrived
}

// addStream adds the frames of a Stream datagram.
func (l *ledger) addStream(b []byte) {
	h := headerOf(b)
	l.datagrams = append(l.datagrams, datagramID{h.Config, h.Seq})
	var f wire.Frame
	for frames := wire.NewFrameReader(b[min(len(b), wire.HeaderBytes):], h.First); frames.Next(&f); {
		l.frames = append(l.frames, f)
	}
}

// addPiece adds a piece, and then its datagram if no byte of that is missing.
func (l *ledger) addPiece(p *wire.Piece) {
	id := wholeID{p.Seq, p.Total}
	if l.wholes == nil {
		l.wholes = map[wholeID]*whole{}
	}
	if l.wholes[id] == nil {
		l.wholes[id] = &whole{make([]byte, p.Total), make([]byte, p.Total)}
	}
	w := l.wholes[id]
	copy(w.bytes[p.Offset:], p.Bytes)
	copy(w.arrived[p.Offset:], bytes.Repeat([]byte{1}, len(p.Bytes)))
	if bytes.IndexByte(w.arrived, 0) < 0 {
		l.addStream(bytes.Clone(w.bytes))
	}
}

// hasMessage reports whether the frames with a message's number yield exactly its bytes.
func (l *ledger) hasMessage(number uint64, body []byte) bool {
	for i := len(l.frames) - 1; i >= 0; i-- {
		f := &l.frames[i]
		switch {
		case f.Type == wire.FrameMessage && f.Number == number && bytes.Equal(f.Body, body):
			return true
		case f.Type == wire.FrameFragment && f.Last() && (f.Number == number || f.Batch):
			if l.join(f, f.Body, l.overlaps, func(joined []byte) bool { return contains(f, joined, number, body) }) {
				return true
			}
		}
	}
	return false
}

// join puts the fragments before f in front of tail in each possible way, until accept returns true.
func (l *ledger) join(f *wire.Frame, tail []byte, overlaps int, accept func([]byte) bool) bool {
	if f.Offset == 0 {
		return accept(tail)
	}
	var tried [][]byte
	for i := range l.frames {
		g := &l.frames[i]
		precedes := g.Offset < f.Offset && f.Offset-g.Offset <= uint32(len(g.Body)) &&
			g.Type == wire.FrameFragment && g.Number == f.Number && g.Total == f.Total
		if !precedes {
			continue
		}
		head := g.Body[:f.Offset-g.Offset]
		left := overlaps
		if len(head) < len(g.Body) {
			left--
		}
		if left < 0 || slices.ContainsFunc(tried, func(b []byte) bool { return bytes.Equal(b, head) }) {
			continue
		}
		if l.join(g, slices.Concat(head, tail), left, accept) {
			return true
		}
		tried = append(tried, head)
	}
	return false
}

var ledgerDecoder wire.Decoder

// contains reports whether the joined fragments that end with last are a message, or a batch with it.
func contains(last *wire.Frame, joined []byte, number uint64, body []byte) bool {
	if last.Codec != wire.CodecNone {
		n, _ := wire.DecodedLen(joined)
		if last.Batch && n > wire.MaxBatchBytes {
			return false
		}
		plain := bytes.Repeat([]byte{0xee}, min(n, 2*wire.MaxBatchBytes)) // shows bytes that Decode does not write
		if _, err := ledgerDecoder.Decode(plain, joined, last.Codec); err != nil {
			return false
		}
		joined = plain
	}
	if !last.Batch {
		return bytes.Equal(joined, body)
	}
	var m wire.Message
	for frames := wire.NewFrameReader(joined, last.Number); frames.NextMessage(&m); {
		if m.Number == number {
			return bytes.Equal(m.Body, body)
		}
	}
	return false
}

// hasSet reports whether each group of a set was announced at its place.
func (l *ledger) hasSet(id uint16, keys []wire.Group) bool {
	announced := make([]bool, len(keys))
	for i := range l.frames {
		if f := &l.frames[i]; f.Type == wire.FrameGroupSet && f.Set == id && int(f.Total) == len(keys) {
			for k := range min(f.Keys().Len(), len(keys)-int(f.Offset)) {
				at := int(f.Offset) + k
				announced[at] = announced[at] || keys[at] == f.Keys().At(k)
			}
		}
	}
	return !slices.Contains(announced, false)
}
