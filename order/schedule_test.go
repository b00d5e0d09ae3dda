package order

import (
	"testing"

	"stampede/internal/protocol/rtt"
)

const (
	us = 1000
	ms = 1000 * us
)

// inRack returns the conditions of the only stream with a gap, at a round trip of 0.1 ms.
func inRack() *conditions {
	t := newTiming(newWalk(3))
	t.Stats = rtt.New(1, 100*us, false)
	return &conditions{timing: t, least: t.Mean(), smoothed: t.Mean(), maxWindow: 1000, streams: 1}
}

func TestInitialWindowFitsThePath(t *testing.T) {
	for _, c := range []struct {
		name             string
		trip, answerTime int64
		streams          int
		tries, want      int32
	}{
		{name: "one stream", trip: 100 * us, streams: 1, want: 16},
		{name: "four streams share it", trip: 100 * us, streams: 4, want: 4},
		{name: "each of many streams gets some", trip: 100 * us, streams: 60, want: 2},
		{name: "slow answers", trip: 100 * us, answerTime: 8400 * us, streams: 1, want: 4},
		{name: "a long path", trip: 12 * ms, streams: 1, want: 500},
		{name: "a long path with a queue", trip: 12 * ms, answerTime: 32 * ms, streams: 1, want: 50},
		{name: "a long path that loses the answers", trip: 12 * ms, streams: 1, tries: 3, want: 31},
		{name: "the receive buffer bounds it", trip: 100 * ms, streams: 1, want: 1000},
	} {
		s := schedule{answerTime: c.answerTime}
		s.resize(0, &conditions{least: c.trip, smoothed: c.trip, maxWindow: 1000, streams: c.streams}, c.tries)
		if s.window != c.want {
			t.Errorf("%s: a window of %d, want %d", c.name, s.window, c.want)
		}
	}
}

func TestWindowFollowsTheRateOfArrivals(t *testing.T) {
	var s schedule
	var now int64
	c := inRack()
	for _, perMs := range []int32{80, 8, 0} {
		for range 50 {
			now += ms
			for range perMs {
				s.noteArrival()
			}
			s.noteDuplicate(now, now)
			s.resize(now, c, 0)
		}
		if earned := s.window - initialRequests; earned < 4*perMs || earned > 5*perMs {
			t.Errorf("%d arrivals in each ms: a window of %d", perMs, s.window)
		}
	}
}

func TestWindowCoversHalfOfAStandingQueue(t *testing.T) {
	c := inRack()
	c.smoothed = 100 * ms
	s := schedule{arrivals: 10_000}
	s.resize(10_000*ms, c, 0)
	if s.window < 50 || s.window > 60 {
		t.Errorf("a window of %d, with 100 arrivals in a round trip", s.window)
	}
}

func TestNextRequestWaitsForSeveralArrivals(t *testing.T) {
	for window, want := range map[int32]uint32{2: 0, 40: 10, 1000: 32} {
		s := schedule{window: window}
		for !s.hasRoom() {
			s.noteArrival()
		}
		if s.arrivals != want {
			t.Errorf("a window of %d has room after %d arrivals, want %d", window, s.arrivals, want)
		}
	}
}

func TestDecisionNamesItsReason(t *testing.T) {
	const now = 1000 * ms
	for _, c := range []struct {
		name string
		schedule
		recovering, randomLoss bool
		tries                  int32
		age                    int64 // since the last request, or the end of the grace period
		older                  int
		want                   decision
	}{
		{name: "in the grace period", age: -1, want: mayBeLate},
		{name: "after it", older: 15, want: requestNow},
		{name: "too many older ones", older: 16, want: beyondWindow},
		{name: "just requested", tries: 1, age: ms - 1, want: awaitsAnswer},
		{name: "a scattered loss", answerTime: 5 * ms, tries: 1, age: ms, want: requestNow},
		{name: "answers queue", answerTime: 5 * ms, behind: true, tries: 1, age: 9 * ms, want: awaitsAnswer},
		{name: "a queued answer is overdue", answerTime: 5 * ms, behind: true, tries: 1, age: 10 * ms, want: requestNow},
		{name: "a deep queue", answerTime: 60 * ms, behind: true, tries: 1, age: 76 * ms, want: requestNow},
		{name: "answers queue in recovery", answerTime: 5 * ms, recovering: true, tries: 1, age: 9 * ms, want: awaitsAnswer},
		{name: "backoff without answers", randomLoss: true, tries: 6, age: 31 * ms, want: awaitsAnswer},
		{name: "backoff under congestion", answeredAt: now, tries: 6, age: 31 * ms, want: awaitsAnswer},
		{name: "random loss", answeredAt: now, randomLoss: true, tries: 6, age: 4 * ms, want: requestNow},
		{name: "an answer ends the backoff of a recovery", answeredAt: now, recovering: true, tries: 6, age: ms, want: requestNow},
		{name: "a lagging member repeats its oldest request soon", answeredAt: now, behind: true, tries: 6, age: ms, want: requestNow},
		{name: "a lagging member backs off for later gaps", answeredAt: now, behind: true, tries: 6, age: ms, older: 2, want: awaitsAnswer},
		{name: "a lagging member backs off without answers", behind: true, tries: 6, age: 31 * ms, want: awaitsAnswer},
		{name: "a recovery probes", recovering: true, tries: 1, age: ms, older: 1, want: requestNow},
		{name: "but repeats no more", recovering: true, tries: 1, age: ms, older: 2, want: awaitsProbe},
		{name: "normal operation repeats all", tries: 1, age: ms, older: 2, want: requestNow},
	} {
		rack := inRack()
		rack.recovering = c.recovering
		rack.randomLoss = c.randomLoss
		c.window = 16
		if got := c.decide(now, rack, &slot{tries: c.tries, requestAt: now - c.age}, c.older); got != c.want {
			t.Errorf("%s: decision %d, want %d", c.name, got, c.want)
		}
	}
}

func TestAnswerTimeRisesAtOnceAndFallsSlowly(t *testing.T) {
	var s schedule
	for i, step := range []struct {
		note         func(now, requestedAt int64)
		sample, want int64
	}{
		{s.noteAnswer, ms, ms},
		{s.noteAnswer, 9 * ms, 9 * ms},
		{s.noteAnswer, ms, 7 * ms},
		{s.noteDuplicate, ms, 7 * ms},
		{s.noteDuplicate, 10 * ms, 10 * ms},
		{s.noteDuplicate, 500 * ms, 20 * ms},
	} {
		step.note(step.sample, 0)
		if s.answerTime != step.want {
			t.Errorf("step %d: %d ns, want %d", i, s.answerTime, step.want)
		}
	}
}
