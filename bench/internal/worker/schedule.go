package worker

import (
	"sync/atomic"
	"time"
)

// Schedule has the times of a run, in ns of the clock that all hosts share. The client in C reads the fields in this order.
type Schedule struct {
	Start, Warm, End int64   // times in ns: hosts send from Start to End, and measure from Warm to End
	First            int64   // time at which the worker's first message is due, in ns
	Interval         float64 // ns between the scheduled send times of a client's messages; 0 = as fast as possible
	Grace            int64   // ns after End for which a sender may still catch up with its schedule
	Offset           int64   // ns by which the clock of the worker's machine is ahead of the shared clock
	Enough           uint64  // number of messages that each client of a flood must send, even if that takes beyond End
}

// clockOffset is the Offset of this worker's schedule. The shared clock is that of the parent.
var clockOffset atomic.Int64

// FaultTime returns when the fault of a run happens: at most a second into the measured time, so that there is much to see after it.
func FaultTime(t *Schedule) int64 { return t.Warm + min((t.End-t.Warm)/2, int64(time.Second)) }

// MaxDrain is the longest wait for deliveries that still arrive after sending has ended. The run then fails, because
// nobody can tell whether the rest is lost.
const MaxDrain = 10 * time.Minute

// over reports whether a sender stops instead of sending the message that is due at slot.
func (t *Schedule) over(slot, present int64) bool { return slot >= t.End || present >= t.End+t.Grace }

// measures reports whether a message that was due at slot is timed.
func (t *Schedule) measures(slot int64) bool { return slot >= t.Warm && slot < t.End }

// isEmpty reports whether a client's first turn would come after the end, as when many clients share a low rate.
func (t *Schedule) isEmpty() bool { return t.First >= t.End }

// Of returns the schedule of one of a host's clients, which count from 0. The clients send in turn.
func (t Schedule) Of(client, clients int) *Schedule {
	t.First += int64(t.Interval * float64(client) / float64(clients))
	return &t
}

// Due returns when message n, from 0, is to be sent by a sender without bursts.
func (t *Schedule) Due(n uint64) int64 { return t.swept(int64(float64(n) * t.Interval)) }

// burst is the shortest time between two slots, in ns. A sender that woke up for
// each of hundreds of thousands of messages a second would have no time for
// anything else. At such rates several messages share a slot.
const burst = 50_000

// slot returns when message n, from 0, is to be sent by a sender that sleeps between its slots.
func (t *Schedule) slot(n uint64) int64 {
	after := int64(float64(n) * t.Interval)
	if t.Interval < burst {
		after -= after % burst
	}
	return t.swept(after)
}

const (
	longestTick = 10_000_000 // ns between two ticks of a kernel with HZ=100
	sweepSlots  = 97         // swept stretches or shortens each interval by 1/sweepSlots; a prime, to stay out of phase with any tick
)

// swept returns the time of a slot, given its nominal distance from the first slot in ns. It adds a delay that slowly rises
// from 0 to Interval and falls again, with Interval clamped between burst and longestTick. Without the delay, a rate such as
// 1000/s would stay in phase with the tick at which the kernel samples CPU time, and /proc/stat would count nearly all of
// the time as busy, or nearly none. client.c does the same.
func (t *Schedule) swept(after int64) int64 {
	most := int64(min(max(t.Interval, burst), longestTick))
	delay := after / sweepSlots % (2 * most)
	return t.First + after + min(delay, 2*most-delay)
}

// gapUntil returns the length of the pause between a delivery at the time last and the next one at the time at, without the
// part that lies before Warm. It returns 0 if the pause does not overlap the measured time.
func (t *Schedule) gapUntil(at, last int64) int64 {
	if last >= t.End {
		return 0
	}
	return max(0, at-max(last, t.Warm))
}
