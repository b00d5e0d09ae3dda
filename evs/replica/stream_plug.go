package replica

import "time"

// A program often sends a command for each result. The first of them would leave alone, and all others would wait for
// its fsync. So on disk a stream is plugged while the program takes the results of a batch: only full batches leave.

// maxPlugTime is how long a lane stays plugged if the program is slow to take its results.
const maxPlugTime = time.Millisecond

// plug holds back the batch that is not full. The caller holds the driver's lock.
func (w *streamWindow) plug() {
	if w.plugTimer != nil && !w.lane.plugged {
		w.lane.plugged = true
		w.lane.schedule()
		w.plugTimer.Reset(maxPlugTime)
	}
}

// unplug submits the commands that have collected. The caller holds the driver's lock.
func (s *Stream) unplug() {
	if w := &s.window; w.lane.plugged {
		w.plugTimer.Stop()
		w.lane.unplug()
		s.d.step()
	}
}

func (s *Stream) onPlugTimeout() {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	s.unplug()
}
