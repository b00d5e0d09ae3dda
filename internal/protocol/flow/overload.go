package flow

// overload finds out whether this processor cannot keep up: its kernel drops datagrams, or it must
// request many retransmissions. It counts these events, and every acknowledgement carries the count.
// When a count grows, the sequencer makes the window smaller.
type overload struct {
	*cluster
	reports [][2]uint32 // the last two counts that each member has reported

	count      uint32 // number of times that this processor could not keep up with arriving datagrams; at most one counts per round trip
	reportedAt int64  // time (ns) at which the last overload was counted

	// At the last check of the repairs:
	checkedAt           int64
	requested, received uint64 // totals of requested retransmissions and of received datagrams at the last check for overload
}

// noteReport takes the count in an Ack of a member, and reports whether it has grown. Comparing it with the last two
// allows for reordering, and a false count is soon forgotten.
func (o *overload) noteReport(member int, count uint32) bool {
	last := o.reports[member]
	o.reports[member] = [2]uint32{count, last[0]}
	return count > max(last[0], last[1])
}

// requestsTooMuch detects an overload by the number of requested retransmissions. It serves where the
// kernel does not count what it drops, or where a device on the path drops the datagrams. More than a
// quarter of what arrives is too much for chance.
func (o *overload) requestsTooMuch(now int64, t *Traffic) bool {
	const interval, least = 5_000_000, 64
	if now < o.checkedAt+interval {
		return false
	}
	o.checkedAt = now
	requested, received := t.Requested-o.requested, t.Received-o.received
	o.requested, o.received = t.Requested, t.Received
	return requested > least && requested > received/4
}

// add counts an overload, unless it may be the same as the last one.
func (o *overload) add(now int64) bool {
	if now < o.reportedAt+o.reaction() {
		return false
	}
	o.reportedAt = now
	o.count++
	return true
}
