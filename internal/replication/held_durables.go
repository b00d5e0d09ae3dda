package replication

import "slices"

// Replicas of all releases send a Durable for new entries. So a replica without versions can tell whether it is held, at
// no cost in messages. It samples the end of its log, and is held if a majority of the voters confirms an entry in
// time that has arrived after one of its own Durables should have left. Earlier entries prove nothing, because a stall of
// the whole cluster may have begun since.

// durableTimes tells which voters confirm new entries in time.
type durableTimes struct {
	logEnd   uint64 // index of the last entry of the log
	grewAt   int64  // time at which that entry arrived
	reported uint64 // index in this replica's last Durable
	timedAt  int64  // time at which it sent the last one that is timed

	sample    uint64 // index of the entry whose confirmations are timed; at most logEnd
	sampledAt int64  // time at which that entry arrived

	// These are the voters that have confirmed the sample, and the one before it, within maxHelloDelay.
	confirmed, confirmedBefore []uint32
}

// isOpen reports whether a confirmation of the sample would still be in time.
func (d *durableTimes) isOpen(now int64) bool {
	return d.sample != 0 && now-d.sampledAt <= maxHelloDelay
}

// hasConfirmed reports whether a voter has confirmed the sample in time.
func (d *durableTimes) hasConfirmed(id uint32, _ int64) bool { return slices.Contains(d.confirmed, id) }

// followLog takes a new sample if the log has grown, and the last sample is no longer open.
func (d *durableTimes) followLog(now int64, end uint64) {
	if end <= d.logEnd {
		return
	}
	d.logEnd = end
	d.grewAt = now
	if !d.isOpen(now) {
		d.sample = end
		d.sampledAt = now
		d.confirmed, d.confirmedBefore = d.confirmedBefore[:0], d.confirmed
	}
}

// confirmsInTime reports whether a voter was in time when it last had to be. That stays true while the service is idle,
// but not if the log has stopped growing because the voter no longer confirms it.
func (w *sendWatch) confirmsInTime(id uint32, now int64) bool {
	d := &w.durables
	wasInTime := d.hasConfirmed(id, now) || d.isOpen(now) && slices.Contains(d.confirmedBefore, id)
	hasStopped := now-d.grewAt > maxHelloDelay && w.epoch.accepted(id) < d.logEnd
	return wasInTime && !hasStopped
}

// timeDurables notes the Durables that were sent and received since the last call.
func (w *sendWatch) timeDurables() {
	if w.env.Versions.Max > 0 || w.exchange.phase != open {
		return
	}
	w.followEpoch()
	d, now := &w.durables, w.env.now
	d.followLog(now, w.ledger.log.last().index)
	if d.isOpen(now) {
		for _, id := range w.ledger.voters() {
			if !d.hasConfirmed(id, now) && w.epoch.accepted(id) >= d.sample {
				d.confirmed = append(d.confirmed, id)
			}
		}
		if w.isOverdue(d.sampledAt) && w.othersCanServe(now, d.hasConfirmed) {
			w.heldUntil = now + heldMemory
		}
	}
	if w.epoch.reported > d.reported && now-d.timedAt >= helloInterval {
		d.timedAt = now
		w.noteSent(w.epoch.reported)
	}
	d.reported = w.epoch.reported
}

// onOwnDurable notes that a Durable of this replica has left its processor.
func (w *sendWatch) onOwnDurable(m position) {
	if w.env.Versions.Max == 0 && m.epoch == w.number {
		w.noteLeft(m.index)
	}
}
