package flow

// filler makes the history last while a member lags. The history counts datagrams, and a light load spends one on each
// message. So while a minority lacks a sixth of the history, and that is more than late Acks explain,
// the last datagram of the queue waits briefly for more messages.
type filler struct {
	sent   uint64 // data datagrams sent so far
	sentAt int64  // time at which the last of them was sent

	toStable stopwatch
}

const (
	// overdue is the time after which Acks for many datagrams are late.
	overdue = 10 * ms
	// fillHorizon is the time over which short datagrams would use up the rest of the history.
	fillHorizon = 250 * ms
	// minFill and maxFill bound the time between two short datagrams.
	minFill, maxFill = 1 * ms, 8 * ms
)

func (l *filler) note(now int64, f *Flight) {
	if f.Sent.Datagrams != l.sent {
		l.sent = f.Sent.Datagrams
		l.sentAt = now
	}
}

// FillUntil returns the time before which the last datagram of the send queue must stay there; 0 = it need not.
func (c *Control) FillUntil(now int64, f *Flight) int64 {
	l := &c.filler
	behind := int(f.Majority.Datagrams - f.Stable.Datagrams)
	lags := behind >= c.window.self().share || l.toStable.lag(now) >= overdue
	if behind < max(c.cfg.History/6, floodBurst) || !lags || c.load.isFlood(now) {
		if c.cork.dataGap > 0 {
			return l.sentAt + c.cork.dataGap
		}
		return 0
	}
	left := c.cfg.History - int(f.Sent.Datagrams-f.Stable.Datagrams)
	return l.sentAt + min(max(fillHorizon/int64(max(left, 1)), minFill), maxFill)
}
