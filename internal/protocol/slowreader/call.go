package slowreader

// A send or Flush that waits goes through the states below. It begins again whenever its program receives an event, and
// after each relief of its handle:
//
//	waiting ──StuckTimeout──> blocked <──> in a cycle ──StuckTimeout──> stuck
//
// So a call that waits for any reader but its own is never stuck, however long that takes. A call that follows a blocked one
// can begin as blocked; see firstState. This file knows only the facts that it is given.

// StuckTimeout is the time, in ns, for which a call is waiting before it is blocked, and in a cycle before it is stuck.
const StuckTimeout = 200_000_000

// A callState is the state of a call that waits.
type callState uint8

const (
	callNew     callState = iota // The loop has not seen the call yet.
	callWaiting                  // The program may just have paused its reading.
	callBlocked                  // The program is taken to receive nothing until the call returns. All members learn that.
	callInCycle                  // In addition, the call waits for its own handle's backlog.
	callStuck                    // That has lasted so long that the handle is relieved, or the call fails.
)

func (s callState) String() string {
	return [...]string{"new", "waiting", "blocked", "in a cycle", "stuck"}[s]
}

// callFacts is what a pass knows of the handle of a call that waits. The times are in ns, and 0 stands for never.
type callFacts struct {
	now      int64
	received uint64 // number of events that the handle has received

	relievedAt       int64 // time of the handle's last relief
	hasReceivedSince bool  // whether the program has received since that relief
	failedAt         int64 // time of the last ErrWouldBlock, or of a deadline that ended a call after StuckTimeout or more

	waitsForItself bool // whether the handle's own backlog keeps its processor from sending
}

// firstState returns the state in which a call begins. A program whose last call was blocked has not just paused.
func (f *callFacts) firstState() callState {
	// If each call of a long burst had to be waiting first, the program would crawl.
	goesOn := f.relievedAt != 0 && f.hasReceivedSince && f.now-f.relievedAt < ReliefTime

	// If the calls of a program have deadlines below twice StuckTimeout, none of them would ever be stuck. And a server that
	// drops the replies to a batch of events would take so long that it got ErrSlow.
	triesAgain := f.failedAt > f.relievedAt && f.now-f.failedAt < StuckTimeout

	if goesOn || triesAgain {
		return callBlocked
	}
	return callWaiting
}

// A waitingCall follows one call through its states. The zero value is a new call.
type waitingCall struct {
	state    callState
	began    int64  // time (ns) at which the call began to wait, or its program last received
	since    int64  // time (ns) at which it entered its state; began <= since
	received uint64 // number of events that the handle had received at the time began
}

// advance moves the call to its present state.
func (c *waitingCall) advance(f *callFacts) {
	switch {
	case c.state == callNew || f.received != c.received:
		*c = waitingCall{state: f.firstState(), began: f.now, since: f.now, received: f.received}
	case c.since <= f.relievedAt:
		c.enter(callWaiting, f.relievedAt)
	}
	isOver := f.now-c.since >= StuckTimeout
	switch {
	case c.state == callWaiting && !isOver:
	case !f.waitsForItself:
		c.enter(callBlocked, f.now)
	case c.state != callInCycle:
		c.enter(callInCycle, f.now)
	case isOver:
		c.state = callStuck
	}
}

func (c *waitingCall) enter(state callState, at int64) {
	c.state = state
	c.since = at
}

// isBlocked reports whether the call makes its program a blocked reader.
func (c *waitingCall) isBlocked() bool { return c.state >= callBlocked }

// hasLasted reports whether the call has waited for StuckTimeout, while its program has received nothing.
func (c *waitingCall) hasLasted(now int64) bool {
	return c.state != callNew && now-c.began >= StuckTimeout
}

// foundCycleAtOnce reports, for a stuck call, whether all programs in its cycle were blocked from the start. Then all of them
// have gone on after their last reliefs.
//
// Such a cycle is found within a few checks. If one of the programs had to be waiting first, it takes about StuckTimeout. Half
// of that separates the two cases, with the same margin for both.
func (c *waitingCall) foundCycleAtOnce() bool { return c.since-c.began < StuckTimeout/2 }
