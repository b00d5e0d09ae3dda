package order

import "stampede/batch"

// In a large group, acknowledgements from all to all would be too many datagrams to read. So they go
// to the sequencer, which tells all members what is stable and released. A SAFE message takes one
// hop more. Only heartbeats, and repeats that have had no effect, go to all.
//
// The sequencer still hears all members, and a single datagram costs it as much as ten in a train.
// So a member acknowledges about four times for each window, and no faster than its pace. For
// example, 128 members all send, with a window of 4,000 datagrams:
//
//	each → sequencer  ACK after 1,000 datagrams, at most one in 128 × 8 µs
//	sequencer → all   ACK when 1,000 more are stable
//
// These rules only decide when a member acknowledges. So they are compatible with members that
// acknowledge more often.

// smallGroup is the number of members up to which each acknowledgement goes to all members.
const smallGroup = 8

const (
	// ackSpacing is the shortest average interval, in ns, between two acknowledgements that arrive at the
	// sequencer.
	ackSpacing = 8_000
	// ackBurst is the number of acknowledgements that a member may send in a row. So a few SAFE
	// messages need not wait.
	ackBurst = 4
	// quietRepeats is the number of repeats that go to the sequencer only.
	quietRepeats = 2
	// maxEchoes is the number of members that an acknowledgement echoes. With all of them, each
	// heartbeat would fill a datagram.
	maxEchoes = 12
)

func (c *setup) isLarge() bool { return len(c.ids) > smallGroup }

// acksOnlyToSequencer reports whether acknowledgements go to the sequencer only.
func (a *acks) acksOnlyToSequencer() bool { return a.isLarge() && !a.walk.isSequencer() }

// pace is the rate limit on a member's acknowledgements to the sequencer. The sequencer itself uses only owed and next,
// to keep the gap between its stamps.
type pace struct {
	interval int64 // shortest average interval in ns between two acknowledgements of this processor to the sequencer
	next     int64 // earliest time (ns) at which the rate limit allows the next acknowledgement
	owed     bool  // whether an acknowledgement is due, but waits for the rate limit
	ackedAt  int64 // time (ns) of this processor's last acknowledgement, to the sequencer or to all, also in a data datagram's header
	reminder creditReminder
}

// take reports whether an acknowledgement may be sent now, and counts it if so.
func (p *pace) take(now int64) bool {
	if now < p.next {
		return false
	}
	p.next = max(p.next, now-(ackBurst-1)*p.interval) + p.interval
	return true
}

// stagger returns a delay that differs between members. A switch with a small buffer drops some of
// the acknowledgements that all send at once, and would drop the same ones again.
func (a *acks) stagger() int64 { return int64(a.cfg.Self) * ackSpacing }

func (a *acks) sendToSequencer(now int64, backlog int, out *batch.SendBatch) {
	a.send(now, 0, a.walk.sequencer, backlog, out)
	if a.walk.awaitingAccept && a.walk.handoffFrom != a.cfg.Self {
		a.send(now, 1, a.walk.handoffFrom, backlog, out) // the new sequencer may not know of its role yet
	}
	last := a.lastAckAt
	a.noteAcked(now)
	a.lastAckAt = last // a heartbeat is still due: the other members have heard nothing
}

// urgentInLargeGroup reports whether senders must hear of progress now.
func (a *acks) urgentInLargeGroup(now int64) bool {
	much, quarter := a.flow.AckThreshold(now), uint64(max(1, a.cfg.History/4))
	if !a.walk.isSequencer() {
		return a.aru-a.acked.aru >= much || a.released-a.acked.released >= max(much, quarter)
	}
	safeIsStable := a.stable > a.acked.stable && a.lastSafe > a.acked.stable
	return safeIsStable || a.stable-a.acked.stable >= much || a.leastReleased-a.acked.leastReleased >= min(much, quarter)
}

// remindSequencer acknowledges because a member waits for the sequencer. Unacknowledged progress is
// sent at once. Otherwise the last acknowledgement is repeated, because it may be lost, unless it is
// too recent to have had its effect.
func (a *acks) remindSequencer(now int64) {
	p, first := &a.pace, a.firstRepeat()
	switch {
	case a.hasUnacked():
		p.owed = true
	case now >= p.ackedAt+first && p.reminder.due(now, a.aru+a.released+a.stable+a.leastReleased, first, a.timers.RetryMax):
		p.owed, p.next = true, max(p.next, now+a.stagger())
	}
}

// restart stops the repeats that wait for the sequencer if the sequencer has reported progress. Under
// load the timers never stop by themselves, so their intervals would grow, and be long when a repeat is
// needed.
func (r *repeats) restart(progress uint64) {
	if progress != r.progress {
		r.progress = progress
		r.safe.stop()
		r.credit.stop()
	}
}

// repeatGoesToAll reports whether the sequencer cannot help: repeats to it have had no effect, or this
// processor was the sequencer, and some member may lack its HANDOFF.
func (a *acks) repeatGoesToAll() bool {
	r := &a.repeats
	return max(r.newest.count, r.safe.count, r.credit.count) > quietRepeats || a.stamper.lastHandoff > a.sender.stableMark.seq
}
