package poll

import "time"

// Alarm is a timer that calls a function when it expires. Its methods must not run at the same time.
type Alarm interface {
	// Set makes the alarm expire after d, which must be positive, instead of at the time set before.
	Set(d time.Duration)
	// Stop cancels the last Set. If the alarm has expired already, the function may still be called.
	Stop()
	// Close releases the alarm. No other call may follow.
	Close()
}

// NewRuntimeAlarm returns an Alarm on a timer of the Go runtime, which follows the time of package testing/synctest.
func NewRuntimeAlarm(expired func()) Alarm {
	timer := time.AfterFunc(time.Hour, expired)
	timer.Stop()
	return runtimeAlarm{timer}
}

type runtimeAlarm struct{ timer *time.Timer }

func (a runtimeAlarm) Set(d time.Duration) { a.timer.Reset(d) }
func (a runtimeAlarm) Stop()               { a.timer.Stop() }
func (a runtimeAlarm) Close()              { a.timer.Stop() }
