package order

import (
	"net/netip"
	"slices"

	"stampede/wire"
)

// This file joins the pieces in which long datagrams are sent again; see path.go.

// maxPartials is the greatest number of datagrams whose pieces are collected at a time. One more
// replaces the oldest, which is then asked for again.
const maxPartials = 64

// partial is a datagram of which only some pieces have come. They can come in any order, from
// several members, and overlap.
type partial struct {
	stream  wire.ProcessorID
	seq     uint64
	bytes   []byte
	spans   [][2]int // the bytes that have come, as {from, to}, ascending
	longest int      // size of the longest datagram with a piece
}

// partials has the datagrams whose pieces are coming.
type partials struct {
	list []partial
	next int // index of the one that the next new datagram replaces
}

// find returns the partial datagram that a piece belongs to. It begins a new one if there is none.
func (ps *partials) find(p *wire.Piece) *partial {
	for i := range ps.list {
		if d := &ps.list[i]; d.stream == p.Stream && d.seq == p.Seq && len(d.bytes) == int(p.Total) {
			return d
		}
	}
	if len(ps.list) < maxPartials {
		ps.list = append(ps.list, partial{})
		ps.next = len(ps.list) - 1
	}
	d := &ps.list[ps.next]
	ps.next = (ps.next + 1) % maxPartials
	*d = partial{stream: p.Stream, seq: p.Seq, bytes: slices.Grow(d.bytes[:0], int(p.Total))[:p.Total], spans: d.spans[:0]}
	return d
}

// add adds a piece. It returns true if all bytes have come.
func (d *partial) add(p *wire.Piece) bool {
	from := int(p.Offset)
	copy(d.bytes[from:], p.Bytes)
	at, known := slices.BinarySearchFunc(d.spans, from, func(sp [2]int, from int) int { return sp[0] - from })
	if !known {
		d.spans = slices.Insert(d.spans, at, [2]int{from, from})
	}
	d.spans[at][1] = max(d.spans[at][1], from+len(p.Bytes))
	end := 0
	for _, sp := range d.spans {
		if sp[0] > end {
			return false
		}
		end = max(end, sp[1])
	}
	return end == len(d.bytes)
}

// handlePiece takes a datagram with a piece of another one.
func (s *Session) handlePiece(now int64, b []byte) {
	var p wire.Piece
	if p.Parse(b[wire.HeaderBytes:]) != wire.OK || int(p.Total) > s.cfg.Datagram || s.index(p.Stream) < 0 {
		s.Counters.Invalid++
		return
	}
	if st := &s.streams[s.index(p.Stream)]; st.received(p.Seq) {
		s.Counters.Duplicates++
		return
	}
	d := s.requests.partials.find(&p)
	d.longest = max(d.longest, len(b))
	if d.add(&p) {
		s.receiveComplete(now, d)
		*d = partial{bytes: d.bytes[:0], spans: d.spans[:0]}
	}
}

// receiveComplete takes a datagram whose pieces have all come.
func (s *Session) receiveComplete(now int64, d *partial) {
	v, h := wire.Validator{Cluster: s.cfg.Cluster, SkipChecksum: s.cfg.NoCheck}, wire.Header{}
	if v.Check(d.bytes, &h) != wire.OK || h.Kind != wire.KindStream || h.Config != s.tag || h.Sender != d.stream || h.Seq != d.seq {
		s.Counters.Invalid++
		return
	}
	i, kept := s.index(d.stream), s.Counters.Kept
	expected := s.expectsPieces(&s.streams[i], d.seq)
	// Receive must take it for a repair. But only the sender adds to the stream of this processor.
	if i != s.cfg.Self {
		s.requests.noteExisting(now, &s.streams[i], d.seq)
	}
	s.Receive(now, &h, d.bytes, netip.AddrPort{}, nil)
	if s.Counters.Kept > kept {
		s.Counters.InPieces++
		if expected {
			s.members[i].path.noteInPieces(&s.setup, d.longest)
		}
	}
}

// expectsPieces reports whether this processor has asked for a datagram so often that pieces come.
// If they come without that, they do not show that the whole datagram was lost: somebody may have
// copied it.
func (s *Session) expectsPieces(st *stream, seq uint64) bool {
	tries, sl := int(s.members[st.member].path.tries), st.slot(seq)
	if s.phase != running {
		return tries+s.recovery.tries > wholeTries
	}
	return sl.seq == seq && sl.state == missing && tries+int(sl.tries) > wholeTries
}
