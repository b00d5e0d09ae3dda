package slowreader

import "time"

// CheckInterval is the time between two periodic checks of the backlogs.
const CheckInterval = 10 * time.Millisecond

// silentTimeout is the time without a received event after which a reader may be part of a cycle, although no call of
// its handle is blocked. Its program may wait in a send of another handle, or repeat a Try method.
const silentTimeout = 10 * time.Second

// An Index counts the deliveries of a processor, over all its configurations. The first one has the index 1.
type Index uint64

// Backlog describes the messages that wait for a program.
type Backlog struct {
	Excess  int  // bytes that do not fit into the handle's queue; 0 unless that is full
	MayGrow bool // whether they are few enough for another copy
}

// A Reader is what the checks of the backlogs know of one handle. Only the loop uses it.
//
// Let done be the last delivery that the program has finished with, newest the handle's newest one, and handed the
// processor's newest one. Then the indexes are in this order:
//
//	Last, LastCompressed, PlainFrom, done  <=  newest  <=  handed
//	Last                                   <=  Seen    <=  handed
//	Copied                                             <=  handed
//
// The handle holds its deliveries above max(done, Copied).
type Reader struct {
	Seen           Index // handed at the last periodic check
	Last           Index // newest at the last periodic check
	Copied         Index // last delivery that was copied or pinned for the handle
	LastCompressed Index // the handle's newest delivery that was highly compressed; see CopyFacts
	PlainFrom      Index // the deliveries after this one have arrived in a plain flood; see FloodFacts

	// Each periodic check updates these.
	received uint64        // number of events that the handle has received
	Behind   bool          // whether some unread messages were already there at the periodic check before
	Idle     time.Duration // time for which the handle has had unread messages, but has received no event
	Waited   time.Duration // part of Idle that counts toward ErrSlow

	// Each check updates these.
	Backlog        Backlog
	Cycle          Cycle // empty unless the reader is blocked
	ShareDatagrams int64 // number of datagrams in this processor's share of the history

	// Each pass that finds a blocked call of the handle updates these.
	BlockedUntil int64 // time (ns) until which the reader counts as blocked
	inCycle      bool  // whether that call waits for the handle's own backlog

	relief relief
}

// Update notes how far the program has got since the last periodic check, which was so long ago. last is the handle's
// newest delivery, and done the last one that the program has finished with.
func (r *Reader) Update(passed time.Duration, received uint64, done, last Index) {
	if received != r.received || done >= last {
		r.received = received
		r.Idle, r.Waited = 0, 0
	} else {
		r.Idle += passed
	}
	r.Behind = done < r.Last
	r.Last = last
}

// A State says whether a program with a backlog can be expected to read it without help.
type State uint8

const (
	// Reading reads, however slowly, or may have paused. A chain of debts that leads to it is not a cycle.
	Reading State = iota

	// silent has received nothing for silentTimeout. Other members take it for blocked, so that they find a cycle
	// through it.
	silent

	// Blocked has a blocked call that waits for another reader; see callState. Only in this state does the time not
	// count toward ErrSlow, because that other reader is the slow one.
	Blocked

	// inCycle has a blocked call that waits for its own handle. A relief or ErrWouldBlock soon ends that call.
	inCycle
)

func (s State) String() string {
	return [...]string{"reading", "silent", "blocked", "in a cycle"}[s]
}

// HasBlockedCall reports whether the program is taken to receive nothing until one of its calls returns.
func (s State) HasBlockedCall() bool { return s >= Blocked }

// State returns the reader's state after the pass that began at this time.
func (r *Reader) State(lastPass int64) State {
	switch {
	case lastPass < r.BlockedUntil && r.inCycle:
		return inCycle
	case lastPass < r.BlockedUntil:
		return Blocked
	case r.Idle >= silentTimeout:
		return silent
	}
	return Reading
}
