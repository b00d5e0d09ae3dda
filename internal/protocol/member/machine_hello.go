package member

import (
	"fmt"

	"stampede/batch"
	"stampede/internal/protocol/links"
	"stampede/wire"
)

// This file sends and reads the Hellos by which package links judges the paths.

// stepOnLinks is the step of the session if datagrams may take several paths.
func (m *Machine) stepOnLinks(now int64, q Source, out *batch.SendBatch) {
	s, self := m.current.session, m.cfg.Self.ID
	if m.phase != operating {
		s.Step(now, q, out)
		m.table.MarkRepairs(out, nil)
		return
	}
	if m.table.Step(now, s.Counters.Sent+s.Counters.Received, s.NoteLink) {
		s.Acknowledge() // the last acknowledgement may be lost, and the next one shows what else is
	}
	sent := s.Received(self)
	s.Step(now, q, out)
	m.table.MarkRepairs(out, func(h *wire.Header) bool { return h.Sender == self && h.Seq > sent })
	m.table.SendHellos(now, out, m.encodeHello)
}

// encodeHello returns the datagram of a Hello. A padded one is as long as a full Stream datagram when both are sealed.
func (m *Machine) encodeHello(h *wire.Hello, padded bool) []byte {
	s := m.current.session
	if h.Padding = 0; padded {
		h.Padding = s.DatagramBytes() - wire.HeaderBytes - helloBytes - len(h.Lists)
		if m.keys.IDs[0] != 0 {
			h.Padding -= counterBytes
		}
	}
	return m.outbox.encode(wire.KindHello, s.Received(m.cfg.Self.ID), h)
}

const (
	helloBytes   = 12 // size of a Hello's body without its per-member lists and padding
	counterBytes = 8  // bytes that encryption adds to a Hello beyond what it adds to a data datagram
	// enoughMisplaced is the number of Hellos on the wrong link, at most a second apart, after which
	// operators are warned. A few arrive while a path is being confirmed.
	enoughMisplaced = 100
)

// helloState is the state of reading Hellos.
type helloState struct {
	body        wire.Hello // reused buffer for decoding a received Hello
	misplaced   int        // number of Hellos that arrived on the wrong link since the last second without one
	misplacedAt int64      // time (ns) at which a Hello last arrived on the wrong link
	reported    int64      // time (ns) at which operators were last warned of Hellos on the wrong link; 0 = never
}

// handleHello passes a Hello of the current configuration to the table.
func (m *Machine) handleHello(now int64, h *wire.Header, b []byte, at links.Place, cast batch.Cast) {
	p, hello := m.neighbours.find(h.Sender), &m.hellos.body
	if h.Sender == m.cfg.Self.ID {
		return // some networks return what a processor sends
	}
	if !m.current.isMember(p) || !p.confirmed || h.Config != m.current.session.Tag() || hello.Parse(b[wire.HeaderBytes:]) != wire.OK {
		m.Counters.Stale++
		return
	}
	switch m.table.Hello(now, p.paths, at, hello, h.Seq) {
	case links.Accepted:
		m.neighbours.followPaths(p) // a crossed path may have ended
		m.copies.noteMulticast(now, p, at.Address, cast)
	case links.Old:
		m.Counters.Stale++
	case links.Misplaced:
		m.Counters.Stale++
		m.noteMisplaced(now, p, hello, at)
	}
}

// noteMisplaced asks for a path that a Hello has revealed. It reports, once an hour, that the Hellos
// of a confirmed address keep arriving where they do not belong.
func (m *Machine) noteMisplaced(now int64, p *peer, h *wire.Hello, at links.Place) {
	if h.Number%4 == 0 && !p.paths.IsAt(at) && p.paths.Claims(at.Address) && m.table.Wants(p.paths, at) {
		m.challenges.askAt(now, p, at)
	}
	s := &m.hellos
	if !p.paths.Has(at.Address) || m.cfg.Unicast { // unicast arrives on the link that it is addressed to
		return
	}
	if now-s.misplacedAt > 1000*ms {
		s.misplaced = 0
	}
	s.misplaced, s.misplacedAt = s.misplaced+1, now
	if s.misplaced >= enoughMisplaced && (s.reported == 0 || now-s.reported >= warningInterval) {
		s.reported = now
		m.report(Problem{ID: p.id, Address: at.Address, What: fmt.Sprintf("what it sends on its link %d also arrives on link %d of this processor, where it "+
			"does not belong: the two networks are connected, or somebody repeats datagrams. The cluster works. Keep the networks apart", h.Link+1, at.Link+1)})
	}
}
