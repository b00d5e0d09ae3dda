package member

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
// The extended timeout only decides when a member begins Gather.
// In Gather, all processors use FailureTimeout, so that they agree on who is silent.

// falseAlarms counts the false alarms about a processor.
type falseAlarms struct {
	alarms int
	last   int64 // time (ns) at which the count of false alarms (wrong failure suspicions of the peer) last rose or fell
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

// hear notes that the peer is alive.
func (p *peer) hear(now int64) { p.heard, p.lastHeard = now, now }

// countAsLost ignores a peer until it is heard again.
func (p *peer) countAsLost() { p.heard, p.lost = 0, true }
