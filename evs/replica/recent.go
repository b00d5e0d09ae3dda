package replica

import (
	"time"

	"stampede/perf"
)

// recentPeriod is the least time that recentTimes covers, once the replica is that old. It covers at most twice as much.
const recentPeriod = 30 * time.Second

// recentTimes tells which values of a growing histogram are recent, so that one failover does not stay in the percentiles
// for good. It keeps copies of the histogram, and so adds no work to a command.
type recentTimes struct{ older, newer timesAt }

// timesAt is a copy of a histogram, and the time since the start of the replica at which it was made.
type timesAt struct {
	times perf.Histogram
	at    time.Duration
}

// sample is called once a second.
func (r *recentTimes) sample(now time.Duration, all *perf.Histogram) {
	if now-r.newer.at >= recentPeriod {
		r.older = r.newer
		r.newer = timesAt{times: *all, at: now}
	}
}

// report sets the percentiles of a Status, unless there are no recent values.
func (r *recentTimes) report(now time.Duration, all *perf.Histogram, s *Status) {
	if all.Count() == r.older.times.Count() {
		return
	}
	recent := all.Since(&r.older.times)
	s.AnswerP50 = time.Duration(recent.Quantile(0.5))
	s.AnswerP99 = time.Duration(recent.Quantile(0.99))
	s.AnswerP999 = time.Duration(recent.Quantile(0.999))
	s.AnswerWindow = now - r.older.at
}
