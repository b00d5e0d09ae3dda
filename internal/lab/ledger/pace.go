package ledger

import (
	"fmt"
	"time"
)

const (
	// paceWindow is the time of service in which the agreed time must gain at least half as much.
	paceWindow = 3 * time.Second
	// maxPause is the most that one pause between two commands counts. All replicas may have restarted in a longer one,
	// and an agreed time that is ahead of their clocks then continues from the last entry.
	maxPause = 2 * burstPause
)

// pace checks that the agreed time, and with it every timer, goes on whatever the wall clocks show. It counts only the
// time from a result to the sending of a later command, so a slow machine or service cannot make the check fail.
type pace struct {
	answered time.Time     // arrival of the last result that was counted
	passed   time.Duration // time that was counted in this window
	began    int64         // agreed time at the beginning of this window, in Unix ns
}

// observe takes the times at which a command was sent and answered, and the agreed time of its step.
func (p *pace) observe(sent, answered time.Time, agreed int64) error {
	switch {
	case p.answered.IsZero():
		p.began = agreed
	case sent.Before(p.answered):
		return nil
	default:
		p.passed += min(sent.Sub(p.answered), maxPause)
	}
	if p.answered = answered; p.passed < paceWindow {
		return nil
	}
	if gained := time.Duration(agreed - p.began); gained < p.passed/2 {
		return fmt.Errorf("timers do not go on: the agreed time gained %v in over %v of service, and is %v",
			gained, p.passed.Round(time.Millisecond), time.Unix(0, agreed).UTC())
	}
	p.passed, p.began = 0, agreed
	return nil
}
