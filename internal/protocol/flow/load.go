package flow

// load tells a steady load from a flood.
//
// A steady load sets its own rate, so going on without a lagging member does not raise that rate. Its credit returns
// when a majority holds the data, and only the history waits for all. A flood would speed up to what the majority takes,
// and overflow the port or the socket of the slowest member. So its credit returns when all members hold the data.
type load struct {
	emptyAt    uint64 // data datagrams that had been sent when the send queue was last empty
	burst      int    // datagrams that have been queued since then
	floodUntil int64

	majority, stable Amount // Flight.Majority and Flight.Stable when the flood began
}

const (
	// floodBurst is the longest burst of a steady load, in datagrams.
	floodBurst = 64
	// floodEnd is how soon a flood ends. It is short, because waiting for all members can itself make a steady load queue up.
	floodEnd = 10 * ms
)

func (l *load) isFlood(now int64) bool { return now < l.floodUntil }

// acked returns the data for which credit has returned.
//
// A load can be far ahead of the slowest member when it becomes a flood. To wait until that member has caught up would stop
// all others. So the flood goes on at half of that member's rate, as in TCP's proportional rate reduction (RFC 6937).
func (l *load) acked(now int64, f *Flight) Amount {
	if !l.isFlood(now) {
		return f.Majority
	}
	return Amount{
		min(max(l.majority.Datagrams+(f.Stable.Datagrams-l.stable.Datagrams)/2, f.Stable.Datagrams), f.Majority.Datagrams),
		min(max(l.majority.Bytes+(f.Stable.Bytes-l.stable.Bytes)/2, f.Stable.Bytes), f.Majority.Bytes),
	}
}

// note takes the result of a step: the datagrams left in the queue, and why they wait.
func (l *load) note(now int64, f *Flight, backlog int, r Reason, congested bool) {
	if backlog == 0 || r == Fill {
		l.emptyAt = f.Sent.Datagrams
	}
	l.burst = int(min(f.Sent.Datagrams-l.emptyAt, 1<<30)) + backlog
	if !l.isFlood(now) {
		l.majority, l.stable = f.Majority, f.Stable
	}
	// A short send queue makes no long bursts, but can keep a slow port full.
	keepsPortFull := l.isFlood(now) && congested && backlog >= shortTrain
	if r == History || r != None && (l.burst > floodBurst || keepsPortFull) {
		l.floodUntil = never
	} else {
		l.floodUntil = min(l.floodUntil, now+floodEnd)
	}
}
