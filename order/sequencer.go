package order

import (
	"stampede/internal/protocol/flow"
	"stampede/internal/protocol/role"
	"stampede/wire"
)

// The sequencer decides the agreed order. At the end of each step it stamps
// whatever has arrived of the other streams without a gap, and its stream is
// what the walk of all members reads. Under load, stamps can wait briefly (see postpone and lazystamp.go).
//
// It can hand this role over to another member (handover.go says when):
//
//	old sequencer:  … | stamps | HANDOFF{to}                     its stream is no longer read after this
//	new sequencer:  … own datagrams … | ACCEPT{from, seq} | stamps | …
//
// ACCEPT names the datagram with the HANDOFF that it answers, so that the walk
// cannot take a later ACCEPT for it when some were lost. The new sequencer's own
// datagrams before the ACCEPT, which no member has stamped, come first.

// stamper writes the agreed order while this processor is the sequencer.
type stamper struct {
	*setup
	*progress
	streams  []stream
	members  []member
	walk     *walk
	sender   *sender
	flow     *flow.Control
	rtt      *timing
	counters *Counters

	stamped     []uint64 // at the sequencer only: for each sender, the sequence number of its last datagram that was ordered (stamped)
	handoffTo   int      // index of the member to which this processor is about to hand the sequencer's role; -1 = none
	starved     bool     // whether the last attempt to hand over the role found no memory
	lastHandoff uint64   // sequence number of the datagram with which this processor last gave up the sequencer's role; 0 = none
	stampedAt   int64    // time (ns) of the last stamp
	postponed   int64    // time (ns) until which stamps wait for more datagrams; never = they do not
	lazy        bool     // whether the last step has left lazy stamps waiting
	requested   bool     // whether a member has asked for its stamp since the last stamp

	preferred  []int // indexes of the members that are preferred as the sequencer; empty = no preference
	chooser    role.Chooser
	nextChoice int64
	candidates []role.Member // scratch buffer
}

// Sequencer returns the sequencer, as far as the walk has come here.
func (s *Session) Sequencer() wire.ProcessorID { return s.ids[s.walk.sequencer] }

// run does the work of the sequencer, if this processor has that role.
func (p *stamper) run(now int64, mayBeLazy bool) {
	p.postponed = never
	p.lazy = false
	if !p.walk.isSequencer() || p.walk.awaitingAccept && !p.accept() {
		return
	}
	p.lazy = mayBeLazy && p.postponeLazily(now)
	if !p.lazy {
		p.stamp(now)
	}
	if !p.cfg.FixedSequencer {
		p.choose(now)
	}
	if !p.walk.awaitingAccept {
		p.handOff()
	}
}

// stamp stamps what has arrived without a gap of the other streams, by
// ascending member. The stamps are a datagram of their own after the data of
// this step: the last and shorter one of its packet train.
func (p *stamper) stamp(now int64) {
	if p.postpone(now) {
		return
	}
	oldest := int64(never)
	for from := 0; from < len(p.streams) && p.sender.slotFree(); {
		b, to := p.stampDatagram(from)
		if len(b) == wire.HeaderBytes || !p.sender.appendOwn(b, wire.FrameStamp) {
			break // nothing to stamp, or no memory: the next step tries again
		}
		p.counters.SentStamps++
		for ; from < to; from++ {
			oldest = min(oldest, p.noteStamped(now, &p.streams[from]))
		}
	}
	if oldest != never {
		p.counters.StampDelay.Record(now - oldest)
	}
}

// postpone reports whether the stamps should wait for more datagrams. They do so while many are under way by unicast,
// and on a full link for senders whose next messages wait anyway.
func (p *stamper) postpone(now int64) bool {
	due := p.corkedUntil()
	sendersWait := p.flow.Congested()
	if now >= due && !sendersWait || p.handoffTo >= 0 {
		return false
	}
	count, oldest := uint64(0), now
	for i := range p.streams {
		if st := &p.streams[i]; st != p.sender.self && st.prefix > p.stamped[i] {
			sendersWait = sendersWait && p.members[i].backlog > 0
			count, oldest = count+st.prefix-p.stamped[i], min(oldest, st.unstampedSince)
		}
	}
	if sendersWait {
		due = max(due, oldest+p.flow.StampDelay(count))
	}
	if count == 0 || now >= due {
		return false
	}
	p.postponed = due
	return true
}

// corkedUntil returns the earliest time of the next stamps.
func (p *stamper) corkedUntil() int64 { return p.stampedAt + p.flow.StampGap() }

// stampDatagram returns a datagram with the stamps for the members from the
// given one up to, but not including, the returned one.
func (p *stamper) stampDatagram(from int) ([]byte, int) {
	b := p.sender.scratch[:wire.HeaderBytes]
	for ; from < len(p.streams) && len(b)+wire.StampBytes <= p.cfg.Datagram; from++ {
		st := &p.streams[from]
		if n := st.prefix - p.stamped[from]; n > 0 && st != p.sender.self {
			b = wire.AppendStamp(b, p.ids[from], uint32(n), p.stamped[from]+1)
		}
	}
	return b, from
}

// noteStamped notes that a stream is stamped as far as it has no gap. It returns the arrival time of
// the oldest newly stamped datagram, or never if there was none.
func (p *stamper) noteStamped(now int64, st *stream) (since int64) {
	since = never
	if st.prefix > p.stamped[st.member] && st.unstampedSince > 0 {
		since, st.unstampedSince = st.unstampedSince, 0
		p.stampedAt = now
		p.requested = false
		if st.high > st.prefix {
			st.unstampedSince = now
		}
	}
	p.stamped[st.member] = st.prefix
	return since
}

// handOff hands over the role of the sequencer, if HandOff has asked for it.
func (p *stamper) handOff() {
	to := p.handoffTo
	if to < 0 || !p.sender.slotFree() {
		return
	}
	b := wire.AppendHandoff(p.sender.scratch[:wire.HeaderBytes], p.ids[to], 0, nil)
	if p.starved = !p.sender.appendOwn(b, wire.FrameHandoff); !p.starved {
		p.handoffTo = -1
		p.lastHandoff = p.sender.next - 1
		p.counters.HandOffs++
	}
}

// canHandOff reports whether a planned hand-off lacks neither a slot nor memory.
func (p *stamper) canHandOff() bool {
	if p.handoffTo < 0 || !p.sender.slotFree() {
		return false
	}
	free, _ := p.sender.control.Chunks()
	return !p.starved || free > 0
}

// accept takes over the role of the sequencer: the walk has reached the HANDOFF
// that names this processor.
func (p *stamper) accept() bool {
	w := p.walk
	b := wire.AppendAccept(p.sender.scratch[:wire.HeaderBytes], p.ids[w.handoffFrom], w.handoffSeq, 0, 1)
	if !p.sender.slotFree() || !p.sender.appendOwn(b, wire.FrameAccept) {
		return false
	}
	for i := range p.streams {
		p.stamped[i] = p.streams[i].placed
		p.streams[i].unstampedSince = 0 // until now another member had to stamp it
	}
	p.flow.NoteAccept()
	return true
}
