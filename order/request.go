package order

import (
	"math"
	"slices"

	"stampede/batch"
	"stampede/internal/protocol/flow"
	"stampede/wire"
)

// A member requests the datagrams that it lacks (NACK). Any member that holds them can answer
// (repair.go).
//
// A receiver knows that a datagram is missing when a later one of its stream has
// arrived, when a stamp names it, or when its sender says in another datagram
// how many it has sent. For example, datagram 5 of member 3 was lost, and the round trip takes 1 ms:
//
//	 0.0 ms    6 arrives: 5 is missing, or only late
//	 0.2 ms    5 has not come: ask 3 for it
//	 2.2 ms    ask 3 again
//	 6.2 ms    ask another member, as 3 may be gone
//	14.2 ms    ask the sequencer
//	30.2 ms    ask 3 again, and so on
//
// Each time the answer is sent in another way; see path.go.

// requests sends the retransmission requests while the configuration is running. After Freeze, recovery
// sends them.
type requests struct {
	*setup
	members  []member
	streams  []stream
	walk     *walk
	sender   *sender
	flow     *flow.Control
	rtt      *timing
	audit    *audit
	counters *Counters

	next      int64 // time (ns) of the next check for datagrams to request again or for the first time; never = nothing is to be requested
	limited   bool  // whether more is missing than may be requested at a time
	ranges    []wire.Range
	body      wire.Nack
	scratch   []byte
	relay     relay
	partials  partials
	losses    lossCounter
	storm     stormDetector
	resumesAt int64 // earliest time of the next repeated request; see stormDetector
}

// maxRanges is the number of ranges that fit a datagram of the smallest size.
const maxRanges = 20

// extend appends a range of one datagram, or lengthens the last range if the new one continues it.
func extend(rs []wire.Range, g wire.Range) []wire.Range {
	if n := len(rs); n > 0 {
		last := &rs[n-1]
		if last.Stream == g.Stream && last.Asked == g.Asked && last.Tries == g.Tries &&
			last.First+uint64(last.Count) == g.First && last.Count < math.MaxUint16 {
			last.Count++
			return rs
		}
	}
	return append(rs, g)
}

// requestTo returns the member to which a request is sent: the one that must answer. It returns -1,
// for all members, if several must answer, or if an answer goes to all.
func (c *setup) requestTo(rs []wire.Range) int {
	if slices.ContainsFunc(rs, func(g wire.Range) bool { return g.Asked != rs[0].Asked || goesToAll(g.Tries) }) {
		return -1
	}
	return c.index(rs[0].Asked)
}

// whomToAsk returns the member from which to request a datagram of member, after tries earlier requests.
// See the example above.
func (r *requests) whomToAsk(member int, tries int32) int {
	switch turnOf(tries) {
	case 2:
		for k := 1; k < len(r.members); k++ {
			i := (r.cfg.Self + int(tries/wholeTries) + k) % len(r.members)
			if i != member && i != r.cfg.Self {
				return i
			}
		}
	case 3:
		if !r.walk.isSequencer() {
			return r.walk.sequencer
		}
	}
	return member
}

// requestMissing sends one Nack for the missing datagrams of all streams whose request is due.
func (r *requests) requestMissing(now int64, out *batch.SendBatch) {
	if now < r.next {
		return
	}
	r.next = never
	r.limited = false
	r.requestOriginal(now, out)
	r.ranges = r.ranges[:0]
	for i := range r.streams {
		if i != r.cfg.Self {
			r.collectMissing(now, &r.streams[i])
		}
	}
	if len(r.ranges) == 0 {
		return
	}
	if r.scratch == nil {
		r.scratch = make([]byte, 0, r.cfg.Datagram)
	}
	r.body.Ranges = r.ranges
	r.scratch = r.body.AppendTo(r.scratch[:wire.HeaderBytes])
	r.sender.sendUnnumbered(wire.KindNack, r.requestTo(r.ranges), r.scratch, 0, out)
	r.counters.SentNacks++
	if r.storm.isStorm(now) && now >= r.resumesAt {
		r.resumesAt = now + r.timers.RetryMax/2
	}
}

// requestOriginal asks the sender of a datagram that has arrived in two versions to retransmit it to
// all members.
func (r *requests) requestOriginal(now int64, out *batch.SendBatch) {
	c := &r.audit.conflict
	if c.seq == 0 {
		return
	}
	if r.audit.conflictDue(now) {
		c.askAt = now + r.rtt.retryAfter(c.asked)
		c.asked++
		// Without Asked, the answer goes to all.
		body := wire.Nack{Ranges: []wire.Range{{Stream: r.ids[c.member], First: c.seq, Count: 1}}}
		r.sender.sendUnnumbered(wire.KindNack, c.member, body.AppendTo(make([]byte, wire.HeaderBytes)), 0, out)
		r.counters.SentNacks++
	}
	r.next = min(r.next, c.askAt)
}

// collectMissing appends the missing datagrams of a stream that are due to the
// request, as far as it has room, and sets the time for the others.
func (r *requests) collectMissing(now int64, st *stream) {
	m := &r.members[st.member]
	left := min(m.path.requestLimit(), r.flow.RepairLimit(st.member, m.rtt.smoothed, st.slot(st.prefix+1).tries))
	r.losses.count(now, st, m.leastTrip.get())
	doublings := r.maxDoublings(now, st)
	for d := st.prefix + 1; d <= st.high; d++ {
		sl := st.slot(d)
		if sl.holds(d) {
			continue
		}
		if left--; left < 0 {
			r.limited = true
			r.next = min(r.next, now+r.rtt.retryAfter(0)) // by then, the first ones may have arrived
			return
		}
		if sl.tries > 0 {
			sl.requestAt = max(sl.requestAt, r.resumesAt)
		}
		if sl.requestAt <= now {
			asked := r.ids[r.whomToAsk(st.member, sl.tries)]
			tries := m.triesToSend(now, sl.tries)
			ranges := extend(r.ranges, wire.Range{Stream: r.ids[st.member], Asked: asked, First: d, Count: 1, Tries: tries})
			if len(ranges) <= maxRanges {
				r.ranges = ranges
				if sl.tries == 0 {
					m.lost++
				}
				sl.requestAt = now + max(r.rtt.retryAfter(min(sl.tries, doublings)), 3*m.linkLate) // a slow link delays both the request and the answer
				if goesToAll(tries) {
					r.flow.Traffic.Retried++
				}
				sl.tries++
				r.counters.Requested++
				r.flow.Traffic.Requested++
			}
		}
		r.next = min(r.next, max(sl.requestAt, now+1))
	}
}

// maxDoublings returns how often the interval between two requests may double. While other repairs arrive, a failed one
// is bad luck, and with the full backoff a lossy member would fall behind by more than the history.
func (r *requests) maxDoublings(now int64, st *stream) int32 {
	inPieces := r.members[st.member].path.tries > 0 // such answers are long, and must arrive completely
	if r.cfg.Congestion && !r.flow.Congested() && !inPieces && now < st.repairsWorkUntil {
		return 2
	}
	return math.MaxInt32
}

// noteExisting notes that datagrams up to high exist. Those that are not held
// are missing, and will be requested.
func (r *requests) noteExisting(now int64, st *stream, high uint64) {
	high = min(high, st.maxSeq())
	if high <= st.high {
		return
	}
	st.reach(st.freedSeq, high)
	due := now + r.rtt.grace()
	if trip := r.members[st.member].leastTrip.get(); r.cfg.Congestion && trip != never && r.counters.Duplicates > 0 {
		due = max(due, now+min(trip, r.timers.RetryMax)/4) // the reordering window of RACK (RFC 8985)
	}
	for d := st.high + 1; d <= high; d++ {
		sl := st.slot(d)
		if sl.holds(d) {
			continue
		}
		sl.markMissing(d, due)
		r.counters.Gaps++
		r.next = min(r.next, due)
	}
	st.high, st.gapSeenAt = high, now
}

// dropUnsent forgets datagrams that seem to exist, but that their sender has not sent. seq is the
// number of its newest one, as its newest acknowledgement says.
//
// There are two reasons why more seem to exist: somebody has claimed so, or the acknowledgement is
// older than later datagrams, which have overtaken it. In the second case nothing may be dropped.
// So two things must come first:
//
//   - This processor has asked several times for the first datagram after seq, and has not got it.
//   - The acknowledgement was sent after this processor had learned of all later datagrams. This
//     is proved if it echoes an acknowledgement that this processor has sent since then. If it does not,
//     dropUnsent returns true: this processor must acknowledge now, so that it is echoed.
func (r *requests) dropUnsent(st *stream, seq uint64) (askFirst bool) {
	m := &r.members[st.member]
	newest := max(seq, m.lastReport.newest) // see the type memberReport
	m.lastReport.newest = seq
	if m.echo.own != 0 {
		m.lastReport.echo = m.echo.own
	}
	if newest >= st.high || newest < st.prefix {
		return false
	}
	const enough = 3
	if sl := st.slot(newest + 1); sl.seq != newest+1 || sl.state != missing || sl.tries < enough {
		return false
	}
	if m.echo.own < st.gapSeenAt {
		return true
	}
	for ; st.high > newest; st.high-- {
		sl := st.slot(st.high)
		if sl.holds(st.high) {
			if sl.early != (earlyMessages{}) || sl.has(wire.FrameGroupSet) {
				r.audit.isolate(st.member, usedUnsent)
				return false
			}
			r.sender.free(sl) // if it was genuine after all, it is requested again
			r.counters.Kept--
			r.flow.Traffic.Carried--
		}
		sl.state = vacant
	}
	return false
}
