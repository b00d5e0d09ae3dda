package linear

import (
	"time"

	"golang.org/x/sys/unix"
)

// Now returns the time in ns of a clock that all processes of a machine share, and that cannot be set. If the clock were
// set back, an answer could seem to come before its call.
func Now() int64 {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) != nil {
		return time.Now().UnixNano() // never seen
	}
	return t.Nano()
}
