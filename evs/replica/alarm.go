package replica

import "time"

// alarm calls a function at a deadline or before. Its timer is reset only for an earlier deadline, because a needless
// call costs less than a reset for each message or batch. The driver's lock guards it.
type alarm struct {
	clock *lifetime
	timer *time.Timer
	due   int64 // time at which the timer fires
}

func (a *alarm) init(clock *lifetime, ring func()) {
	*a = alarm{clock: clock, timer: time.AfterFunc(never, ring), due: never}
}

// ringBy makes sure that the function is called no later than the deadline.
func (a *alarm) ringBy(deadline int64) {
	if deadline < a.due {
		a.due = deadline
		a.timer.Reset(time.Duration(max(0, deadline-a.clock.now())))
	}
}

// idle reports whether the alarm waits for a call of ringBy.
func (a *alarm) idle() bool { return a.due == never }

// noteRung must be called by the function that the alarm calls, before it asks for the next deadline.
func (a *alarm) noteRung() { a.due = never }

// stop ends the alarm for good.
func (a *alarm) stop() {
	a.due = 0
	a.timer.Stop()
}
