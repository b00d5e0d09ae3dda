package core

// StepLimit limits the datagrams that one step takes of a flood. While a step sends, nothing is stamped or acknowledged,
// and without GSO a whole share of the window takes milliseconds.
//
// The rule: a step may take as many datagrams as the last long step would have sent in the longest of these times, but at
// least minPerStep.
//
//   - stepTime.
//   - The time for which its pass has received. Otherwise the other senders would crowd out a slow host.
//   - Three times the rest of its pass. That may have a fixed cost, such as a write to disk, which more passes would multiply.
//
// A step is long if it takes at least minPerStep datagrams. There is no limit before the first long step, nor outside Begin
// and End. So a driver that cannot tell when its next pass will come simply does not call them.
//
// The limit is a time, because GSO makes a datagram several times cheaper, and a fixed count would slow the hosts that have
// it. Bursts that fit the send queue leave whole, and so does all that Poll sends.
type StepLimit struct {
	perStep int64 // most datagrams that a step may take of a flood; 0 = no limit
	taken   int64 // datagrams that were taken since Begin
	active  bool  // whether a step is between Begin and End
	reached bool  // whether the limit has left datagrams in the queue since Begin
	resumes bool  // whether it had done so in the step before
}

const (
	// stepTime is in ns. It is several times the fixed cost of a pass at the sender and at all receivers.
	stepTime = 400_000
	// minPerStep keeps GSO batches full, and keeps a step that was preempted from starving the next one.
	minPerStep = 64
	// restFactor keeps what follows the step to a quarter of a pass.
	restFactor = 3
)

// PassTimes says how long the parts of a pass have taken, in ns.
type PassTimes struct {
	Receive int64
	Step    int64 // including the sending
	Rest    int64 // delivery, and whatever else follows the step
}

// Begin begins a step.
func (l *StepLimit) Begin() {
	l.taken = 0
	l.active = true
	l.resumes = l.reached
	l.reached = false
}

// End ends a step. It reports whether the next pass is due at once, because the limit has left datagrams in the queue.
func (l *StepLimit) End() (again bool) {
	l.active = false
	return l.reached
}

// IsReached reports whether the limit has left datagrams in the queue in the last step.
func (l *StepLimit) IsReached() bool { return l.reached }

// IsLong reports whether the last step was long. Only then does NotePass use its times.
func (l *StepLimit) IsLong() bool { return l.taken >= minPerStep }

// NotePass sets the limit from the times of the pass that the last step was part of.
func (l *StepLimit) NotePass(t PassTimes) {
	if l.IsLong() {
		allowed := max(stepTime, t.Receive, restFactor*t.Rest)
		l.perStep = max(l.taken*allowed/max(t.Step, 1), minPerStep)
	}
}

// allowed returns how many of n datagrams of a flood the step may still take.
func (l *StepLimit) allowed(n int) int {
	if !l.active || l.perStep == 0 {
		return n
	}
	return int(min(int64(n), max(l.perStep-l.taken, 0)))
}

// noteTaken notes that the step has taken n datagrams, and whether the limit has kept it from taking more.
func (l *StepLimit) noteTaken(n int, reached bool) {
	l.taken += int64(n)
	l.reached = l.reached || reached
}
