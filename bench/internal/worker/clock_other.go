//go:build !linux

package worker

import "time"

// began and epoch connect the runtime's clock with the wall clock, which is the only
// one that all processes are sure to share.
var began = time.Now()
var epoch = began.UnixNano()

// Now returns the shared clock in ns.
func Now() int64 { return epoch + int64(time.Since(began)) - clockOffset.Load() }

// cpuTime is not known here.
func cpuTime() int64 { return 0 }

// cpuTimeOf is not known here.
func cpuTimeOf(int) int64 { return 0 }

// alarm wakes a goroutine at a time of the shared clock.
type alarm struct{}

func newAlarm() (*alarm, error) { return &alarm{}, nil }

// await returns at t or later, as exactly as the system's timers do.
func (*alarm) await(t int64) error {
	time.Sleep(time.Duration(t - Now()))
	return nil
}

func (*alarm) Close() error { return nil }
