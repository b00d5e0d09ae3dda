package slowreader

// A server that answers in its receiving loop can wait for itself: its unread requests take the credit that its replies
// need, these fill the send queue, and the next reply waits for the server to receive. Debts mostly prevent that. They do
// not if the backlog may not be copied, or if the debts themselves form a cycle.
//
// This file gives the facts about each waiting call to its states, and those about a stuck call to the handle's relief.

// maxQuickFailures limits the calls that fail at once while the program receives nothing. It is enough for the replies
// to a batch of events, and keeps a program that only retries from spinning.
const maxQuickFailures = 1024

// A Caller is what the calls of one handle leave to its later ones. The send queue's lock guards it.
type Caller struct {
	failures failures
	failedAt int64 // see callFacts
}

// A Call is a send or a Flush that waits.
type Call struct {
	waitingCall
	Behind         uint64 // number of the newest message that was accepted before the wait began
	FollowsFailure bool   // whether the call may fail at once, because the one before it has failed
}

// Begin returns a call that begins to wait behind a message. The program has received so many events.
func (c *Caller) Begin(behind, received uint64) Call {
	return Call{Behind: behind, FollowsFailure: c.failures.noteWait(received)}
}

// Cancel notes that the program has given up a call, after the pass that began at this time.
func (c *Caller) Cancel(call *Call, lastPass int64) {
	if call.hasLasted(lastPass) {
		c.failedAt = lastPass
	}
}

// HandleFacts is what only the handle knows of a call that waits.
type HandleFacts struct {
	WaitsForItself bool // whether its own backlog keeps its processor from sending
	IsRouted       bool // whether its program is a client of a daemon
}

// A Verdict says what a pass does with a call that waits.
type Verdict uint8

// These are the values of a Verdict.
const (
	waits    Verdict = iota
	Relieved         // The call was stuck. It waits on, and the next checks relieve its handle.
	Fails            // The call is stuck, and its handle has earned no relief.
)

// Check advances a call of the reader r. The loop does that in each pass.
func (c *Caller) Check(call *Call, r *Reader, now Progress, h HandleFacts) Verdict {
	if r.Backlog.MayGrow {
		c.failures = failures{}
	}
	r.relief.noteCall(now, call.Behind, r.ShareDatagrams)
	call.advance(&callFacts{
		now: now.At, received: now.Received,
		relievedAt: r.relief.granted.At, hasReceivedSince: r.HasReceivedSinceRelief(now.Received), failedAt: c.failedAt,
		waitsForItself: h.WaitsForItself,
	})
	if call.isBlocked() {
		r.BlockedUntil = now.At + cycleSkew
		r.inCycle = call.state >= callInCycle
	}
	if call.state != callStuck {
		return waits
	}
	if !r.relief.factsFor(now, r.Cycle, r.Backlog.MayGrow, h.IsRouted).earnRelief() {
		c.failures = failures{count: 1, received: now.Received}
		c.failedAt = now.At
		return Fails
	}
	r.relief = relief{granted: now, cycle: r.Cycle, doubles: call.foundCycleAtOnce(), isPending: true}
	return Relieved
}

// failures counts the calls of a handle that have had to wait since one has failed. If each took its time, a server whose
// backlog is at its limit would drop its replies too slowly to catch up.
type failures struct {
	count    int    // 0 if no call has failed since the backlog could last grow
	received uint64 // number of events that the handle had received at the last of these calls
}

// noteWait counts a call that must wait, and reports whether it may fail at once.
func (f *failures) noteWait(received uint64) bool {
	if f.count == 0 {
		return false
	}
	if received != f.received {
		*f = failures{received: received}
	}
	f.count++
	return f.count < maxQuickFailures
}
