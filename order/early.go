package order

import (
	"stampede/batch"
	"stampede/wire"
)

// The sequencer can give positions before it writes the stamps for them. Its application then gets a
// request at once, and the stamp travels in the datagram of the reply:
//
//	2 → all  [request]
//	         1: Advance gives the request its position, and the application replies
//	1 → all  [stamp for the request | reply]
//
// To the other members, an early stamp is a stamp that the network has delayed.
//
// Invariant: no datagram tells of these positions before the stamps are in the sequencer's stream, and
// nothing else enters that stream before the stamps. So Step, Emit and Freeze write them first.

const (
	// maxEarlyStamps is how many stamps may wait. They fit into the smallest datagram.
	maxEarlyStamps = 8
	// maxCarrierBytes limits a datagram with stamps and messages, because it is a copy.
	maxCarrierBytes = 1024
)

// earlyStamps are the stamps that the walk has followed, and that are not in the stream yet.
type earlyStamps struct {
	frames []byte
	taken  [1]batch.Datagram // buffer for one datagram from the send queue, on which the sequencer may piggyback its stamps
}

// Advance gives positions to what has arrived, so that Deliver returns it before the next Step. It sends
// nothing, and that Step must follow soon: other members may wait for it. If Advance returns false,
// call Step first, as without Advance.
func (s *Session) Advance(now int64) bool {
	if s.phase != running {
		return false
	}
	s.now = now
	s.advanceWalk()
	if s.walk.isSequencer() {
		for i := range s.streams {
			if st := &s.streams[i]; st != s.sender.self && st.prefix > s.stamper.stamped[i] && !s.stampEarly(now, st) {
				return false
			}
		}
	}
	return s.phase == running && s.lastSafe <= s.stable // all members wait for the acknowledgement of a SAFE message
}

// Emit is the part of Step that sends what is in the queue, with the early stamps. It runs no timer and
// frees nothing, so its headers may acknowledge less than those of a Step, which must follow soon. If Emit
// returns false, that Step is due at once. The datagrams must be sent before it.
func (s *Session) Emit(now int64, q Source, out *batch.SendBatch) (stepCanWait bool) {
	s.attachLazyStamps(now, q)
	if s.phase != running || s.audit.isolated || s.lastSafe > s.stable {
		return false
	}
	s.now = now
	backlog := s.numberWaiting(now, q)
	if s.sender.next == s.sender.stepFirst {
		return false
	}
	s.advanceWalk()
	s.sender.sendNumbered(backlog, out)
	s.acks.noteAcked(now)
	return backlog == 0 && s.lastSafe <= s.stable && !s.audit.isolated
}

// stampEarly walks what has arrived of a stream without a gap, and notes the stamp for it. It returns
// false if the stamp could not be the next thing in the order, or if writing it could fail.
func (s *Session) stampEarly(now int64, st *stream) bool {
	if now < s.stamper.corkedUntil() || s.flow.Congested() && s.members[st.member].backlog > 0 {
		return false // see stamper.postpone
	}
	w, p, sn := &s.walk, &s.stamper, &s.sender
	walked := s.phase == running && !w.awaitingAccept && w.runLeft == 0 && sn.self.placed == sn.next-1
	chunks, _ := sn.control.Chunks()
	room := chunks > 0 && sn.slotFree() && len(s.early.frames) < maxEarlyStamps*wire.StampBytes
	if !walked || !room {
		return false
	}
	first := p.stamped[st.member] + 1
	count := uint32(st.prefix + 1 - first)
	s.early.frames = wire.AppendStamp(s.early.frames, s.ids[st.member], count, first)
	if since := p.noteStamped(now, st); since != never {
		s.Counters.StampDelay.Record(now - since)
	}
	w.runMember, w.runNext, w.runLeft = st.member, first, count
	w.stampedEarly = sn.next
	s.advanceWalk()
	return true
}

// owesStamps reports whether Advance has given positions whose stamps are not in the stream yet.
func (s *Session) owesStamps() bool { return len(s.early.frames) > 0 }

// numberEarlyStamps appends the early stamps to the stream, together with the next datagram of the queue
// if that is short.
func (s *Session) numberEarlyStamps(now int64, q Source) {
	sn, taken := &s.sender, 0
	// Messages may use the first quarter of the control memory only. A slow application keeps them for long,
	// and stamps must still find room.
	if free, total := sn.control.Chunks(); 4*free > 3*total && s.credit() > 0 && !s.fills() && sn.freeSlots() > 1 {
		taken, _ = s.take(q, s.early.taken[:])
	}
	d := s.early.taken[0]
	s.early.taken[0] = batch.Datagram{}
	sn.reach(2)
	switch {
	case taken == 0:
		s.writeEarlyStamps(nil)
	case len(d.Pieces) > 0 || len(s.early.frames)+len(d.Bytes) > min(s.cfg.Datagram, maxCarrierBytes):
		s.writeEarlyStamps(nil)
		sn.packed[sn.next&sn.self.mask] = d
		s.numberNext(now)
	default:
		sn.countData(&d)
		s.noteOwnData(now, s.writeEarlyStamps(&d))
		sn.returned = append(sn.returned, d)
	}
}

// writeEarlyStamps appends a datagram with the early stamps to the stream. If data is not nil, a copy of
// its frames follows the stamps. stampEarly has made sure of a slot and of memory.
func (s *Session) writeEarlyStamps(data *batch.Datagram) *slot {
	sn := &s.sender
	b := append(sn.scratch[:wire.HeaderBytes], s.early.frames...)
	s.early.frames = s.early.frames[:0]
	var h wire.Header
	var d batch.Datagram
	if data != nil {
		b = append(b, data.Bytes[wire.HeaderBytes:]...)
		h.First, d.LastComplete = data.First, data.LastComplete
	}
	h.Summarize(b[wire.HeaderBytes:])
	d.Bytes, d.Chunk = sn.control.Copy(b)
	s.Counters.SentStamps++
	return sn.append(&h, &d, nil)
}

// freezeEarlyStamps appends the early stamps to the stream without sending them. Members that go on
// together with this processor fetch them in the recovery, and so deliver what it has delivered.
func (s *Session) freezeEarlyStamps() {
	sn := &s.sender
	sn.reach(1)
	sl := s.writeEarlyStamps(nil)
	s.advanceWalk()
	sn.putHeader(wire.KindStream, sl.bytes, sn.datagram(sl), sl.seq, sl.first, 0)
	sl.checksum = wire.ReadChecksum(sl.bytes)
}
