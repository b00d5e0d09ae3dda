package evs

import "time"

// clock is the time of a processor: ns since it was opened, and never 0.
type clock struct{ start time.Time }

func (c *clock) now() int64 { return int64(time.Since(c.start)) + 1 }

// epoch returns when this clock was 0, in ns since 1970 by the host's present clock.
func (c *clock) epoch() int64 { return c.wallTime(time.Now(), -1).UnixNano() }

// wallTime converts a time of this clock. It starts from now, not from start, because the host
// may have set its clock since.
func (c *clock) wallTime(now time.Time, t int64) time.Time {
	return now.Add(time.Duration(t) - now.Sub(c.start))
}
