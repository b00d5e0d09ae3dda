package role

// loss is the loss on a path in about the last second.
type loss struct {
	lost, sent           float32 // decaying sums
	totalLost, totalSent uint32  // they wrap around
}

const (
	highLoss  = 0.03 // share of lost datagrams from which second tries show in the 99th percentile
	minLosses = 4    // fewer can be chance
)

// sample takes running totals, once in each sampleInterval. Loss during congestion is no fault of one member.
func (l *loss) sample(lost, sent uint32, congested bool) {
	if congested {
		l.totalLost = lost
		l.lost = 0
	}
	l.lost = l.lost*7/8 + float32(lost-l.totalLost)
	l.sent = l.sent*7/8 + float32(max(int32(sent-l.totalSent), 0))
	l.totalLost, l.totalSent = lost, sent
}

// isMeasured reports whether the path carries enough to show high loss.
func (l *loss) isMeasured() bool { return l.sent >= minLosses }

// isHigh reports whether the path loses more than 3 %.
func (l *loss) isHigh() bool { return l.lost >= minLosses && l.lost > highLoss*l.sent }
