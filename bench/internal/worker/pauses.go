package worker

import (
	"context"
	"time"
)

// Pauses are the times in which a worker should have run and did not, in ns. As in jHiccup, they are measured by a
// thread that only sleeps, and notes how late it wakes. client.c does the same.
type Pauses struct{ Longest, Total int64 }

const (
	// pausePeriod is the length of a sleep. Shorter ones would keep the CPUs awake, and so change the latency.
	pausePeriod = 10 * time.Millisecond
	// minPause is more than the lateness of Go's timers on an idle machine.
	minPause = int64(2 * time.Millisecond)
	// maxTimeSlice is the longest time for which Go lets a busy goroutine keep another one waiting.
	maxTimeSlice = int64(20 * time.Millisecond)
)

// add notes a sleep that ended late, and in which the process used some CPU time. A wait for the worker's own
// goroutines is no pause. CPU time beyond a time slice proves nothing: a stopped virtual machine may be charged for it.
func (p *Pauses) add(late, cpu int64) {
	if pause := late - min(cpu, maxTimeSlice); pause >= minPause {
		p.Longest, p.Total = max(p.Longest, pause), p.Total+pause
	}
}

// watchPauses returns the pauses that overlap the measured time.
func watchPauses(ctx context.Context, t *Schedule, period time.Duration) (p Pauses) {
	for at, cpu := Now(), cpuTime(); at < t.End && ctx.Err() == nil; {
		due, before := at+int64(period), cpu
		time.Sleep(period)
		if at, cpu = Now(), cpuTime(); at > t.Warm {
			p.add(at-max(due, t.Warm), cpu-before)
		}
	}
	return p
}
