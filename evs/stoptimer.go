package evs

import "time"

// boundStops keeps a garbage collection from stopping the program until the other members exclude this
// processor. It returns when the processor has ended.
//
// In Go 1.26, a goroutine that enters a system call just as the runtime stops the world can keep its P.
// The stop then lasts until the call returns, or until the runtime's monitor takes the P away. During a
// stop, the monitor sleeps until the next timer of the program, or for 60 s. The loop's own timer is in
// the kernel, so this function provides one that the runtime knows.
func (p *Processor) boundStops() {
	ticker := time.NewTicker(p.failureTimeout() / 4)
	defer ticker.Stop()
	p.stopTimer.Store(ticker)
	for {
		select {
		case <-ticker.C:
		case <-p.done:
			return
		}
	}
}

// postponeStopTimer keeps the timer of boundStops from waking threads while passes run anyway.
func (p *Processor) postponeStopTimer() {
	if ticker := p.stopTimer.Load(); ticker != nil {
		ticker.Reset(p.failureTimeout() / 4)
	}
}
