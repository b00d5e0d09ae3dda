package order

import (
	"fmt"
	"net/netip"
	"slices"
)

// This file decides whether the network never carries long datagrams, or packet trains. Congestion,
// random loss and reordering must not be taken for that. So only an outcome that they make unlikely
// counts as evidence, much of it is needed, and one counterexample discards it all.
//
// A long datagram is retransmitted whole, and right after that in pieces (path.go):
//
//	what arrives                           cause                              evidence
//	all pieces of one answer               the MTU, or chance                 + 1
//	all pieces, but of several answers     loss, or a queue that is full      - 1
//	only some pieces                       the same                           - 1
//	the whole, or any other as long        not the MTU                        0
//
// A queue or a policer that counts bytes lets short datagrams pass while it drops long ones. But
// the pieces of one answer have more bytes than the whole, so it drops some of them, too. Random
// loss spares all pieces and hits the whole in at most one of five answers that bring either.
// But a full queue can fall into step with a long series of answers, so the first series is not enough.
//
// Trains count as lost if one and the same member needs single datagrams for all of them.
//
// A lower MTU costs everybody throughput, so it needs stronger evidence than a harmless workaround such as pieces.

const (
	// enoughInPieces is the evidence at which the members change to shorter datagrams.
	enoughInPieces = 14
	// enoughLost is the number of trains in a row that must have been lost twice, and then have
	// arrived as single datagrams, before their sender gives up trains.
	enoughLost = 12
	// wholeMemory is how long, in ns, a counterexample stops pieces. At a full port they would displace whole datagrams.
	wholeMemory = 1_000_000_000
)

// path is what this processor knows of the network from a member to itself.
type path struct {
	pieces   int   // number of pieces (parts of long retransmitted datagrams) from the member; reset when such a datagram arrives whole
	lost     int   // size in bytes of the shortest datagram that is taken to be too long for the path; 0 = none
	longest  int   // size in bytes that the path is taken to carry: that of the longest recent datagram with part of a longer one; 0 = unknown
	since    int64 // time (ns) of the first evidence
	evidence int32 // score of the evidence that the path drops all long datagrams; an alarm is raised at enoughInPieces
	tries    uint8 // lowest retry count (wire.Range.Tries) to put in requests, so that answers are split to fit the path; 0 = no need
	reported bool  // whether an Alarm has reported that the path drops long datagrams

	wholeUntil int64 // time (ns) until which no pieces are requested, because a datagram as long has arrived whole
}

// noteWhole notes that a Stream datagram of member i has arrived whole. Repairs and duplicates
// count, too: under congestion, little else arrives. A repair shows what the path from the member that
// has retransmitted it carries.
func (s *Session) noteWhole(i int, from netip.AddrPort, bytes int) {
	if from != s.cfg.Addresses[i] {
		if k := slices.Index(s.cfg.Addresses, from); k >= 0 {
			i = k
		}
	}
	if p := &s.members[i].path; p.lost > 0 && bytes >= p.lost {
		*p = path{wholeUntil: s.now + wholeMemory}
	}
}

// notePiece notes that a piece of a missing datagram of so many bytes has arrived.
func (p *path) notePiece(total int) {
	if p.pieces++; p.lost == 0 || total < p.lost {
		p.lost = max(total, p.longest+1)
	}
}

// noteInPieces notes that a datagram has arrived only in pieces. Honest members send no shorter pieces
// than pieceSizes says. Somebody else may, but that must not make the members use datagrams that are
// too short to work with.
func (p *path) noteInPieces(now int64, c *setup, d *partial) {
	size := max(d.longest, pieceSizes[len(pieceSizes)-1])
	if p.evidence == 0 {
		p.longest = size
		p.since = now
	}
	// Later series are short, and have their pieces from the first request on.
	inFirstSeries := d.answer.requests > wholeTries && now < p.since+c.timers.RetryMax
	if d.mixed || size < p.longest { // in the second case, the longer pieces were lost
		p.evidence = max(p.evidence-1, 0)
	} else if !inFirstSeries || p.evidence < piecesAtOnce {
		p.evidence++
	}
	p.longest = max(p.longest, size)
	p.lost = max(p.lost, p.longest+1)
	p.tries = wholeTries
	for k := 1; k < len(pieceSizes) && c.answerBytes(p.tries) > p.longest; k++ {
		p.tries += wholeTries
	}
}

// noteIncomplete notes that a datagram was given up after only some of its pieces had arrived. size is answer.size.
func (p *path) noteIncomplete(size int) {
	if 0 < size && size <= p.longest {
		p.evidence = max(p.evidence-1, 0)
	}
}

// askers is a set of members, in which member i has bit i modulo 16.
type askers uint16

func askerBit(member int) askers { return 1 << (member % 16) }

// trainWatch finds out whether the network loses packet trains.
type trainWatch struct {
	lost   int    // number of consecutive packet trains (GSO sends) that were lost twice, and then arrived as single datagrams
	askers askers // members that have needed single datagrams in place of each of the recently lost packet trains (GSO sends)
	// next is the first datagram that can be in the next such train. Earlier ones were sent before
	// the last train had arrived, or before a single datagram was lost. One short failure of the
	// network can have lost them together.
	next uint64
}

// noteTrain notes that all members hold a datagram of this processor that was sent in a train. next
// is the number of its next datagram.
func (t *trainWatch) noteTrain(sl *slot, next uint64) {
	if t.askers &= sl.askedTwice; t.askers == 0 {
		t.lost, t.askers = 0, sl.askedTwice
	}
	if sl.tries == 2 && sl.seq >= t.next { // the first answer, a train again, was lost as well
		t.lost++
		t.next = next
	}
}

// reportPaths reports what the network does not carry.
func (r *repairs) reportPaths() {
	if r.audit.alarm != nil {
		return
	}
	if t := &r.trains; t.lost >= enoughLost {
		*t = trainWatch{next: r.sender.next}
		r.audit.alarm = &Alarm{Member: r.ids[r.cfg.Self], Trains: true, What: "packet trains do not arrive at all members, single datagrams do: " +
			"a device on the way, or a firewall, drops these GSO batches. This processor now sends single datagrams, which takes more CPU time, " +
			"and tries GSO batches again later. Set gso = \"off\", or repair the device"}
		return
	}
	for i := range r.members {
		m := &r.members[i]
		if m.linked && !m.linkShort {
			continue // pieces on one link can overtake the whole datagram on another
		}
		if p := &m.path; p.evidence >= enoughInPieces && !p.reported {
			p.reported = true
			r.audit.alarm = &Alarm{Member: r.ids[i], Longest: p.longest, What: fmt.Sprintf("its datagrams of %d bytes do not arrive here, "+
				"those of %d bytes do: the path carries smaller packets than the interfaces (a tunnel, or different MTUs). "+
				"All members now use %d bytes. Set mtu to what the path carries, or repair the path: then they use longer datagrams again",
				r.cfg.Datagram, p.longest, p.longest)}
			return
		}
	}
}
