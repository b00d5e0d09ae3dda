package order

import "stampede/wire"

// The walk reads the agreed order from the stream of the sequencer. All members
// do the same walk and so give every datagram the same position. For example,
// member 1 is the sequencer, and its second datagram has a stamp for the
// datagrams 1 and 2 of member 3:
//
//	stream of member 1:  1.1   1.2 [stamp: 3.1 to 3.2]   1.3
//	stream of member 3:  3.1   3.2   3.3
//
//	agreed order:        1.1   3.1   3.2   1.2   1.3
//	position:              1     2     3     4     5
//
// The stamped datagrams come before the datagram that holds the stamp. That one
// may have replies to them (early.go).
//
// The walk stops at the first datagram that is not held, and goes on when that
// has been repaired. It stands either in the sequencer's stream or in a run of
// another stream that a stamp names.
type walk struct {
	*setup
	*progress
	streams   []stream
	positions positionLog
	audit     *audit
	counters  *Counters

	sequencer int              // index of the member that is the sequencer at the point up to which the agreed order has been read
	inStamps  bool             // whether some, but not yet all, of the stamps in the sequencer's next datagram have been followed
	stamps    wire.FrameReader // reader of the remaining stamps in the sequencer's next datagram; valid while inStamps is set

	stampedEarly uint64 // sequence number of this processor's last datagram whose stamps it applied before sending; 0 = none

	// The run being walked: runLeft datagrams of runMember from runNext on.
	runMember int
	runNext   uint64
	runLeft   uint32

	// After a HANDOFF, until the ACCEPT that continues it is found:
	awaitingAccept bool
	handoffFrom    int    // index of the member that last handed over the sequencer's role
	handoffSeq     uint64 // sequence number of the datagram with which the former sequencer handed over its role
	searched       uint64 // sequence number up to which the new sequencer's datagrams were searched for its ACCEPT of the role
}

// advance walks as far as the datagrams are held. If it stops in a run, it returns the stream and
// the end of the run: stamps name only what exists, so everything up to there does.
func (w *walk) advance() (st *stream, exists uint64) {
	for w.aru-w.freed < w.positions.limit {
		if w.runLeft > 0 {
			if !w.stepRun() {
				return &w.streams[w.runMember], w.runNext + uint64(w.runLeft) - 1
			}
		} else if !w.stepSequencer() {
			return nil, 0
		}
	}
	return nil, 0
}

// stepRun places the next datagram of the stamped run. It returns false if that
// is missing.
func (w *walk) stepRun() bool {
	st := &w.streams[w.runMember]
	sl := st.held(w.runNext)
	if sl == nil {
		return false
	}
	w.place(st, sl)
	w.runNext++
	w.runLeft--
	return true
}

// stepSequencer reads the next stamp of the sequencer's next datagram or, after
// the last stamp, places that datagram. It returns false if it is missing.
func (w *walk) stepSequencer() bool {
	if w.awaitingAccept {
		return w.findAccept()
	}
	st := &w.streams[w.sequencer]
	sl := st.held(st.placed + 1)
	if sl == nil {
		return false
	}
	if sl.has(wire.FrameStamp) && !(w.isSequencer() && sl.seq == w.stampedEarly) {
		if !w.inStamps {
			w.inStamps = true
			w.stamps = wire.NewFrameReader(sl.frames(), sl.first)
		}
		var f wire.Frame
		for w.stamps.Next(&f) {
			if f.Type == wire.FrameStamp {
				w.beginRun(&f)
				return true
			}
			if f.Type != wire.FrameAccept {
				break // stamps come first in a datagram, after an ACCEPT
			}
		}
	}
	w.inStamps = false
	w.place(st, sl)
	if sl.has(wire.FrameHandoff) {
		w.followHandoff(sl)
	}
	return true
}

// beginRun begins the run that a stamp names. An honest sequencer's runs of a member continue each
// other. If they do not, a forged datagram has replaced one of the sequencer's. This processor
// could then wait for ever for a stamp that the others have, so it isolates itself.
func (w *walk) beginRun(f *wire.Frame) {
	i := w.index(f.Member)
	if i < 0 || i == w.sequencer || f.First != w.streams[i].placed+1 {
		w.counters.Invalid++
		if w.phase == running {
			w.audit.isolate(w.sequencer, brokenStamps)
		}
		return
	}
	if i == w.cfg.Self && f.First+uint64(f.Count) > w.streams[i].high+1 {
		w.audit.isolate(i, notSent)
		return
	}
	w.runMember, w.runNext, w.runLeft = i, f.First, f.Count
}

// place gives a datagram the next position.
func (w *walk) place(st *stream, sl *slot) {
	l := &w.positions
	l.reach(min(w.freed, w.leastReleased), w.aru) // marks.awaited reads back to leastReleased
	if w.aru&(l.mask/2) == 0 && l.canGrow() && w.phase == running {
		w.audit.comparePending() // before the log overwrites their positions
	}
	w.aru++
	*l.at(w.aru) = entry{member: int16(st.member), data: sl.isData(), seq: sl.seq}
	sl.position = w.aru
	st.placed = sl.seq
	if sl.carries(wire.Safe) {
		w.lastSafe = w.aru
	}
	if sl.has(wire.FrameFragment) {
		w.lastFragment = w.aru
	}
	w.counters.Positions++
}

// followHandoff continues the walk in the stream of the member that a HANDOFF
// names. See sequencer.go for the hand-off.
func (w *walk) followHandoff(sl *slot) {
	it := wire.NewFrameReader(sl.frames(), sl.first)
	var f wire.Frame
	for it.Next(&f) {
		if f.Type != wire.FrameHandoff {
			continue
		}
		to := w.index(f.Member)
		if to < 0 || to == w.sequencer {
			w.counters.Invalid++
			return
		}
		w.handoffFrom, w.handoffSeq, w.sequencer = w.sequencer, sl.seq, to
		w.awaitingAccept, w.searched = true, 0
	}
}

// findAccept looks for the ACCEPT in the new sequencer's stream, as far as that
// is held without a gap. The datagrams before it that have no position yet are
// walked next.
func (w *walk) findAccept() bool {
	st := &w.streams[w.sequencer]
	for d := max(w.searched, st.placed) + 1; ; d++ {
		sl := st.held(d)
		if sl == nil {
			return false
		}
		w.searched = d
		if !sl.has(wire.FrameAccept) || !w.continuesWalk(sl) {
			continue
		}
		w.awaitingAccept = false
		if n := d - st.placed - 1; n > 0 {
			w.runMember, w.runNext, w.runLeft = w.sequencer, st.placed+1, uint32(n)
		}
		return true
	}
}

// continuesWalk reports whether a datagram has the ACCEPT for the very HANDOFF
// at which the walk stands.
func (w *walk) continuesWalk(sl *slot) bool {
	it := wire.NewFrameReader(sl.frames(), sl.first)
	var f wire.Frame
	return it.Next(&f) && f.Type == wire.FrameAccept && f.Member == w.ids[w.handoffFrom] && f.Seq == w.handoffSeq
}

// atHole reports whether the walk stands in a run before a datagram that is not held.
func (w *walk) atHole() bool {
	return w.runLeft > 0 && w.streams[w.runMember].held(w.runNext) == nil
}

// skipHole lets the walk skip the next datagram of its run, which no member
// holds. If no datagram of the run is held, the walk skips it all.
func (w *walk) skipHole() {
	st := &w.streams[w.runMember]
	n := uint64(1)
	if w.runNext > st.high {
		n = uint64(w.runLeft)
	}
	st.placed = w.runNext + n - 1
	w.runNext += n
	w.runLeft -= uint32(n)
}

// isSequencer reports whether the walk has reached the point at which this processor becomes the
// sequencer.
func (w *walk) isSequencer() bool { return w.sequencer == w.cfg.Self }

// speaksForAll reports whether this processor believes what a member says to be stable and released
// at all members. In a small group it hears all members itself, and believes nobody. In a large
// group only the sequencer does. If a datagram in the name of the sequencer is false, the others
// may free too much, but the sequencer still has it.
func (w *walk) speaksForAll(i int) bool {
	return w.isLarge() && i == w.sequencer
}
