package flow

// slowStart raises this processor's data in flight only as the network proves to carry it. On a slow link, the full
// shares of all senders would overflow the ports for longer than the failure timeout, and before the sequencer has
// measured anything. Unlike in TCP, it does not restart after an idle period. It counts bytes, because short datagrams
// take little of a port.
type slowStart struct {
	*cluster
	initial, window int // full datagrams that may be in flight at first, and now

	acked  uint64 // own data datagrams that were acknowledged at the last update
	filled uint64 // own data datagrams that had been sent when the window was last in use; 0 = it never was

	// unmeasured is the number of data datagrams in the first window, if it was sent before all round trips were known.
	// A round trip that is first measured behind these datagrams may be their queue, and not distance.
	unmeasured uint64

	toMajority stopwatch
}

const (
	// minInitialWindow is the least number of datagrams with which all members together begin.
	minInitialWindow = 256
	// maxStartDelay is the queueing delay at which the window stops growing.
	maxStartDelay = 40 * ms
	// gigabitDatagram is the time, in ns, that a datagram takes at 1 Gbit/s.
	gigabitDatagram = 12_000
)

// newSlowStart begins with a quarter of an equal share, which a small group acknowledges at once.
func newSlowStart(c *cluster) slowStart {
	n := max(max(c.cfg.Window/4, minInitialWindow)/len(c.cfg.Members), quietShare)
	return slowStart{cluster: c, initial: n, window: n}
}

// update adapts the window after a step. sent and acked are running totals, and inFlight counts full datagrams.
func (s *slowStart) update(now int64, sent, acked uint64, inFlight int, w *window) {
	if tested := min(acked, s.filled); tested > s.acked && s.mayGrow(now) {
		s.window = min(s.window+int(tested-s.acked), s.cfg.Window)
	}
	s.acked = max(s.acked, acked)
	if w.self().blocked && inFlight >= s.window/2 { // only a window that is in use gets tested (RFC 7661)
		if s.filled == 0 {
			s.allowForDistance(sent)
		}
		s.filled = sent
	}
	if w.isLimited() && s.window > s.initial { // remember the congestion beyond the expiry of the sequencer's limit
		s.window = max(s.initial, min(s.window, 2*w.limit.Window/max(w.waiting(now), 1)))
	}
}

// mayGrow reports whether the acknowledgements that have just arrived enlarge the window.
func (s *slowStart) mayGrow(now int64) bool {
	lag := s.toMajority.lag(now)
	return !s.queues(lag) && (s.acked >= s.unmeasured || lag <= maxStartDelay)
}

// queues reports whether data takes so long to arrive that twice as much would delay heartbeats.
func (s *slowStart) queues(lag int64) bool {
	near := 0 // members whose distance does not explain the lag
	for i := range s.cfg.Members {
		if lag > s.rtt.ConfirmedMin(i)*3/2+maxStartDelay {
			near++
		}
	}
	return near > len(s.cfg.Members)/2 || s.rtt.Mean() > 2*s.rtt.Farthest()+maxStartDelay
}

// allowForDistance raises the window to this processor's part of the bandwidth-delay product at 1 Gbit/s, because slow
// start takes long on a long path. It must be called before this processor's data lengthens the round trips.
func (s *slowStart) allowForDistance(sent uint64) {
	for i := range s.cfg.Members {
		if trip := s.rtt.ConfirmedMin(i); trip != 0 {
			s.window = max(s.window, int(min(trip/gigabitDatagram, 1<<20))/len(s.cfg.Members))
		} else if i != s.cfg.Self {
			s.unmeasured = sent
		}
	}
}
