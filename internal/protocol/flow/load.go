package flow

// load tells a steady load from a flood.
//
// A steady load sets its own rate, so going on without a lagging member does not raise that rate. Its credit returns
// when a majority holds the data, and only the history waits for all. A flood would speed up to what the majority takes,
// and overflow the port or the socket of the slowest member. So its credit returns when all members hold the data.
type load struct {
	emptyAt    uint64 // data datagrams that had been sent when the send queue was last empty
	floodUntil int64
}

const (
	// floodBurst is the longest burst of a steady load, in datagrams.
	floodBurst = 64
	// floodEnd is how soon a flood ends. It is short, because waiting for all members can itself make a steady load queue up.
	floodEnd = 10 * ms
	// floodMemory is for how much longer Control.Floods reports it.
	floodMemory = 100 * ms
)

func (l *load) isFlood(now int64) bool { return now < l.floodUntil }

// note takes the result of a step: the datagrams sent so far, those left in the queue, and why they wait.
func (l *load) note(now int64, sent uint64, backlog int, r Reason, congested bool) {
	if backlog == 0 || r == Fill {
		l.emptyAt = sent
	}
	longBurst := sent-l.emptyAt+uint64(backlog) > floodBurst
	// A program that limits its own messages in flight makes no long bursts, but can keep a slow port full.
	keepsPortFull := l.isFlood(now) && congested && backlog >= shortTrain
	if r == History || r != None && (longBurst || keepsPortFull) {
		l.floodUntil = never
	} else {
		l.floodUntil = min(l.floodUntil, now+floodEnd)
	}
}
