package evs

import (
	"sync/atomic"
	"time"
)

// stopTimer keeps a garbage collection from stopping the program until the other members exclude this
// processor.
//
// In Go 1.27, a goroutine that enters a system call just as the runtime stops the world can keep its P.
// The stop then lasts until the call returns, or until the runtime's monitor takes the P away. During a
// stop, the monitor sleeps until the next timer of the program, or for 60 s. The loop's own timer is in
// the kernel, so this type provides one that the runtime knows.
type stopTimer struct {
	ticker atomic.Pointer[time.Ticker] // nil until run is called
}

// run keeps the timer going until done is closed.
func (s *stopTimer) run(failureTimeout time.Duration, done chan struct{}) {
	ticker := time.NewTicker(failureTimeout / 4)
	defer ticker.Stop()
	s.ticker.Store(ticker)
	for {
		select {
		case <-ticker.C:
		case <-done:
			return
		}
	}
}

// postpone keeps the timer from waking threads while passes run anyway. A processor that rests without other members
// runs less often, but nobody can exclude it.
func (s *stopTimer) postpone(failureTimeout time.Duration, restsAlone bool) {
	period := failureTimeout / 4
	if restsAlone {
		period = failureTimeout
	}
	if ticker := s.ticker.Load(); ticker != nil {
		ticker.Reset(period)
	}
}
