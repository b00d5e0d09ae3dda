package order

import (
	"stampede/internal/protocol/flow"
	"stampede/internal/protocol/rtt"
)

// lossCounter counts the losses of this processor for congestion control.
type lossCounter struct {
	*flow.Losses
	reordered int // datagrams that were counted but only late. The counts cannot fall, so as many later ones are left out
}

// count counts the datagrams of a stream whose grace period has ended since the last call. trip is the shortest round
// trip to their sender, or rtt.Unknown.
func (l *lossCounter) count(now int64, st *stream, trip int64) {
	inGap := false
	for st.judged = min(max(st.judged, st.prefix), st.high); st.judged < st.high; st.judged++ {
		sl := st.slot(st.judged + 1)
		switch {
		case sl.holds(st.judged + 1):
			inGap = false
			continue
		case sl.tries == 0 && sl.requestAt > now:
			return
		case trip != rtt.Unknown:
			sl.repairedAt = now + trip/2
		}
		if l.reordered > 0 {
			l.reordered--
			continue
		}
		if !inGap {
			l.Gaps++
		}
		l.Datagrams++
		inGap = true
	}
}

// noteArrival takes back the loss of a missing datagram that has arrived sooner than a repair could.
func (l *lossCounter) noteArrival(now int64, sl *slot) {
	if sl.state == missing && now < sl.repairedAt {
		l.reordered++
	}
}
