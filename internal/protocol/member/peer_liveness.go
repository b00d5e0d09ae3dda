package member

// liveness tracks whether a peer is alive. It counts only the peer's own datagrams, never relayed rows.
// Only its methods change it.
type liveness struct {
	// lastHeard is the time (ns) of the last sign of life, in this run of the peer or an earlier one; 0 = none.
	lastHeard int64
	// heard is lastHeard plus the pauses of this processor since; 0 = unheard until the next sign of life.
	heard         int64
	lost          bool // whether the peer was given up as failed, and no Join of it has counted since
	excluded      bool // whether the peer was dropped from the configuration against its will, and is not back yet
	absence       absence
	expectedPause int64 // silence, in ns, that attempts wait out; see endAbsence
	falseAlarms   falseAlarms
}

// absence is a silence of a peer that was noticed in Gather.
type absence struct {
	since        int64 // time (ns) of the last sign of life before it; 0 = the peer is not absent
	afterFailure bool  // whether an attempt had failed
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

// include notes that the peer is a member of a new configuration. If it was excluded or absent, that was a false alarm.
func (l *liveness) include(now int64) {
	if l.excluded || l.expectedPause > 0 {
		l.excluded = false
		l.falseAlarms.noteFalseAlarm(now)
	}
	l.absence, l.expectedPause = absence{}, 0
	l.hear(now)
}

// noteAbsence notes that the peer is not heard in Gather.
func (l *liveness) noteAbsence(afterFailure bool) {
	l.absence = absence{l.lastHeard, afterFailure || l.absence.afterFailure}
}

// endAbsence notes a Join or Beacon of the peer. If the peer has returned before it could be excluded, or was absent after
// a failed attempt, its pauses could make every attempt fail. So attempts wait out a somewhat longer pause, until one succeeds.
func (l *liveness) endAbsence(now, failureTimeout int64) {
	pause := now - l.absence.since
	if l.absence.since != 0 && failureTimeout/2 < pause && pause <= extendedTimeout(failureTimeout, mostAlarms) {
		l.expectedPause = pause * 5 / 4
	}
	l.absence = absence{}
}

// noteAwaited notes that an attempt waits for the peer. A longer timeout keeps its next pause from causing another change.
func (l *liveness) noteAwaited(now, failureTimeout int64) {
	for l.falseAlarms.limit(now, failureTimeout) < l.expectedPause && l.falseAlarms.alarms < mostAlarms {
		l.falseAlarms.noteFalseAlarm(now)
	}
}

// exclude notes that a member is not in the new configuration. It must be heard again before it counts.
func (l *liveness) exclude(hasLeft bool) {
	l.heard, l.excluded = 0, !hasLeft
	if !l.absence.afterFailure {
		l.absence = absence{}
	}
}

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
// Nobody waits longer for a member whose silence stops the messages of the others (order.Session.Needs),
// unless all members have a longer timeout. A fenced processor never waits longer (machine_fenced.go).
// The extended timeout only decides when a member begins Gather.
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
	return extendedTimeout(failureTimeout, p.alarms)
}

func extendedTimeout(failureTimeout int64, alarms int) int64 {
	return max(failureTimeout, min(failureTimeout<<max(alarms-severalAlarms+1, 0), longestTimeout))
}
