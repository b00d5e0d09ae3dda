package member

// liveness tracks whether a peer is alive. It counts only the peer's own datagrams, never relayed rows.
// Only its methods change it.
type liveness struct {
	// lastHeard is the time (ns) of the last sign of life, in this run of the peer or an earlier one; 0 = none.
	lastHeard int64
	// heard is lastHeard plus the pauses of this processor since; 0 = unheard until the next sign of life.
	heard       int64
	lost        bool // whether the peer was given up as failed, and no Join of it has counted since
	excluded    bool // whether the peer was dropped from the configuration against its will, and is not back yet
	absent      bool // whether the peer is unheard in a Gather that follows a failed attempt
	falseAlarms falseAlarms
}

// hear notes a sign of life.
func (l *liveness) hear(now int64) { l.heard, l.lastHeard = now, now }

// hearJoin notes a Join or Beacon that counts, and reports whether the peer had been given up.
func (l *liveness) hearJoin(now int64) (wasLost bool) {
	wasLost, l.lost = l.lost, false
	l.hear(now)
	return wasLost
}

// hearRefused notes a Join or Beacon that was refused. It does not make the peer heard.
func (l *liveness) hearRefused(now int64) { l.lastHeard = now }

// suspect notes that a member has been silent for too long.
func (l *liveness) suspect() { l.lost = true }

// ignore makes the peer unheard until its next sign of life.
func (l *liveness) ignore() { l.heard = 0 }

// giveUp suspects and ignores the peer.
func (l *liveness) giveUp() { l.heard, l.lost = 0, true }

// excusePause takes a pause of this processor, in ns, off the peer's silence.
func (l *liveness) excusePause(now, pause int64) {
	if l.heard != 0 {
		l.heard = min(l.heard+pause, now)
	}
}

// include notes that the peer is a member of a new configuration. If it was excluded, that was a false alarm.
func (l *liveness) include(now int64) {
	if l.excluded {
		l.excluded = false
		l.falseAlarms.noteFalseAlarm(now)
	}
	l.hear(now)
}

// notePresence notes whether the peer is heard in Gather. One that is silent after a failed attempt, and returns in time
// for the next, could make every attempt fail. So that counts as several false alarms.
func (l *liveness) notePresence(now int64, heard, afterFailure bool) {
	if afterFailure && heard && l.absent {
		l.falseAlarms.noteFalseAlarm(now)
		l.falseAlarms.alarms = max(l.falseAlarms.alarms, severalAlarms)
	}
	l.absent = afterFailure && !heard
}

// exclude notes that a member is not in the new configuration. It must be heard again before it counts.
func (l *liveness) exclude(hasLeft bool) { l.heard, l.excluded = 0, !hasLeft }

// On a busy machine a processor can be silent for longer than FailureTimeout although it is alive.
// Then the others continue without it, and take it in again when it is heard. If that happens again
// and again, the configuration changes all the time. So after several such false alarms, the
// members wait longer for this processor. The timeout shrinks again when the alarms stop. For example,
// with a FailureTimeout of 300 ms:
//
//	false alarms   0 to 2   3        4         5 and more
//	silence        300 ms   600 ms   1200 ms   2400 ms
//
// The count falls by one for each minute without a false alarm.
// Nobody waits longer for a member whose silence stops the messages of the others (order.Session.Needs).
// The extended timeout only decides when a member begins Gather, and when it gives up a repeated attempt.
// In Gather, all processors use FailureTimeout, so that they agree on who is silent.

// falseAlarms counts the false alarms about a processor.
type falseAlarms struct {
	alarms int
	last   int64 // time (ns) at which the count of false alarms last rose or fell
}

const (
	severalAlarms  = 3
	mostAlarms     = 5
	alarmDecayTime = 60_000 * ms // ns without a wrong failure suspicion after which a peer's count of such false alarms falls by one
	longestTimeout = 10_000 * ms // cap in ns on a failure timeout that was extended after false alarms; a longer configured one still applies
)

// noteFalseAlarm notes that the processor has come back in the same life.
func (p *falseAlarms) noteFalseAlarm(now int64) {
	p.decay(now)
	p.alarms, p.last = min(p.alarms+1, mostAlarms), now
}

// decay lowers the count by one for each alarmDecayTime that has passed without a false alarm.
func (p *falseAlarms) decay(now int64) {
	for p.alarms > 0 && now-p.last >= alarmDecayTime {
		p.alarms--
		p.last += alarmDecayTime
	}
}

// limit returns how long the processor may be silent.
func (p *falseAlarms) limit(now, failureTimeout int64) int64 {
	if p.alarms == 0 {
		return failureTimeout
	}
	p.decay(now)
	return max(failureTimeout, min(failureTimeout<<max(p.alarms-severalAlarms+1, 0), longestTimeout))
}
