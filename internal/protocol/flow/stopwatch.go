package flow

// stopwatch times one data datagram at a time until it is acknowledged.
type stopwatch struct {
	sent   uint64 // number of the newest datagram
	sentAt int64

	timed   uint64 // number of the datagram; 0 = all are acknowledged
	started int64
	last    int64 // time that the one before took
}

// note takes the running totals of datagrams.
func (w *stopwatch) note(now int64, sent, acked uint64) {
	if sent != w.sent {
		w.sent = sent
		w.sentAt = now
	}
	if w.timed != 0 && acked >= w.timed {
		w.timed = 0
		w.last = now - w.started
	}
	if w.timed == 0 && sent > acked {
		w.timed = sent
		w.started = w.sentAt
	}
}

// lag returns how long an acknowledgement takes at present.
func (w *stopwatch) lag(now int64) int64 {
	if w.timed == 0 {
		return w.last
	}
	return max(w.last, now-w.started)
}
