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
	// floodBurst is the most datagrams that a steady load sends before its queue is empty again, if it has to wait.
	floodBurst = 64
	// floodMemory is how long a load counts as a flood after it has last shown to be one.
	floodMemory = 100 * ms
)

func (l *load) isFlood(now int64) bool { return now < l.floodUntil }

// note takes the result of a step: the datagrams sent so far, those left in the queue, and why they wait.
func (l *load) note(now int64, sent uint64, backlog int, r Reason) {
	switch {
	case backlog == 0, r == Fill:
		l.emptyAt = sent
	case r == None:
	case r == History, sent-l.emptyAt+uint64(backlog) > floodBurst, l.isFlood(now) && backlog >= shortTrain:
		l.floodUntil = now + floodMemory
	}
}
