package member

// On a busy machine a processor can be silent for longer than FailureTimeout although it is alive.
// Then the others continue without it, and take it in again when it is heard. If that happens again
// and again, the configuration changes all the time. So after several such false alarms, the
// members wait longer for this processor, and less long again when there are no more. For example,
// with a FailureTimeout of 300 ms:
//
//	false alarms   0 to 2   3        4         5 and more
//	silence        300 ms   600 ms   1200 ms   2400 ms
//
// The count falls by one for each minute without a false alarm.
// The time only says when a member begins Gather.
// There all use FailureTimeout, so that they agree on who is silent.

// falseAlarms counts the false alarms about a processor.
type falseAlarms struct {
	alarms int
	last   int64 // time at which alarms was last raised or lowered
}

const (
	severalAlarms  = 3
	mostAlarms     = 5
	calmTime       = 60_000 * ms // time without a false alarm after which the count of false alarms falls by one
	longestTimeout = 10_000 * ms // longest silence that false alarms can earn a member, unless FailureTimeout is longer
)

// noteFalseAlarm notes that the processor has come back in the same life.
func (p *falseAlarms) noteFalseAlarm(now int64) {
	p.calm(now)
	p.alarms, p.last = min(p.alarms+1, mostAlarms), now
}

// calm takes back the false alarms that were long ago.
func (p *falseAlarms) calm(now int64) {
	for p.alarms > 0 && now-p.last >= calmTime {
		p.alarms--
		p.last += calmTime
	}
}

// limit returns how long the processor may be silent.
func (p *falseAlarms) limit(now, failureTimeout int64) int64 {
	if p.alarms == 0 {
		return failureTimeout
	}
	p.calm(now)
	return max(failureTimeout, min(failureTimeout<<max(p.alarms-severalAlarms+1, 0), longestTimeout))
}
