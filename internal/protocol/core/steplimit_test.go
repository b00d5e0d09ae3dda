package core

import (
	"testing"

	"stampede/batch"
)

func TestStepLimitFollowsTheTimesOfPasses(t *testing.T) {
	const us, unlimited = 1000, 1 << 20
	type pass struct {
		taken int
		times PassTimes
	}
	slow := pass{taken: 300, times: PassTimes{Step: 1200 * us}} // 4 µs for a datagram
	for _, c := range []struct {
		name   string
		passes []pass
		want   int
	}{
		{name: "no step yet", want: unlimited},
		{name: "slow sending", passes: []pass{slow}, want: 100},
		{name: "fast sending", passes: []pass{{taken: 300, times: PassTimes{Step: 100 * us}}}, want: 1200},
		{name: "a coarse clock", passes: []pass{slow, {taken: 100}}, want: unlimited},
		{name: "a preempted step", passes: []pass{{taken: 300, times: PassTimes{Step: 50_000 * us}}}, want: minPerStep},
		{name: "the step after it", passes: []pass{{taken: 300, times: PassTimes{Step: 50_000 * us}}, {taken: minPerStep, times: PassTimes{Step: 32 * us}}}, want: 800},
		{name: "a short step", passes: []pass{slow, {taken: minPerStep - 1, times: PassTimes{Step: 9000 * us}}}, want: 100},
		{name: "only short steps", passes: []pass{{taken: 1, times: PassTimes{Step: 20 * us}}}, want: unlimited},
		{name: "quick receiving", passes: []pass{{taken: 300, times: PassTimes{Receive: 399 * us, Step: 1200 * us}}}, want: 100},
		{name: "slow receiving", passes: []pass{{taken: 300, times: PassTimes{Receive: 1000 * us, Step: 1200 * us}}}, want: 250},
		{name: "quick delivery", passes: []pass{{taken: 300, times: PassTimes{Step: 1200 * us, Rest: 130 * us}}}, want: 100},
		{name: "costly delivery", passes: []pass{{taken: 300, times: PassTimes{Step: 1200 * us, Rest: 2000 * us}}}, want: 1500},
		{name: "a day's pause", passes: []pass{{taken: 300, times: PassTimes{Receive: 86_400e9, Step: 1200 * us}}}, want: unlimited},
	} {
		var l StepLimit
		for _, p := range c.passes {
			l.Begin()
			l.noteTaken(p.taken, false)
			l.End()
			l.NotePass(p.times)
		}
		if got := l.allowed(unlimited); got != unlimited {
			t.Errorf("%s: a limit of %d outside a step", c.name, got)
		}
		l.Begin()
		if got := l.allowed(unlimited); got != c.want {
			t.Errorf("%s: the limit is %d, want %d", c.name, got, c.want)
		}
	}
}

// queueWith returns a queue with so many datagrams, whose steps take minPerStep of a flood.
func queueWith(t *testing.T, datagrams int) *Queue {
	q := newQueue(t)
	q.Repack(1000)
	q.Take(nil)
	q.Limit.perStep = minPerStep
	appendDatagrams(t, q, datagrams)
	return q
}

func appendDatagrams(t *testing.T, q *Queue, n int) {
	for want := q.Backlog() + n; q.Backlog() < want; q.NoteAppended() {
		if _, err := q.Append(&batch.Message{}, [][]byte{make([]byte, 100)}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOnlyAFloodLeavesInLimitedSteps(t *testing.T) {
	for _, c := range []struct {
		name           string
		full           bool
		queued, credit int
		n, backlog     int
		again          bool
	}{
		{name: "a burst", queued: 90, credit: 200, n: 90},
		{name: "a flood with credit for all", full: true, queued: 90, credit: 90, n: 64, again: true},
		{name: "a flood with credit for more", full: true, queued: 90, credit: 89, n: 64, backlog: 26, again: true},
		{name: "a flood with credit for one limited step", full: true, queued: 90, credit: 64, n: 64, backlog: 26},
		{name: "a flood without credit", full: true, queued: 90, backlog: 90},
		{name: "its last step", full: true, queued: 64, credit: 200, n: 64},
	} {
		q := queueWith(t, c.queued)
		if c.full {
			q.NoteFull()
		}
		q.Limit.Begin()
		n, backlog := q.Take(make([]batch.Datagram, c.credit))
		if again := q.Limit.End(); n != c.n || backlog != c.backlog || again != c.again {
			t.Errorf("%s: %d taken, a backlog of %d, again %v", c.name, n, backlog, again)
		}
		q.Limit.Begin()
		if _, left := q.Take(nil); left != c.queued-c.n || q.ResumesFlood() != c.again {
			t.Errorf("%s: the next step finds %d datagrams, and resumes a flood: %v", c.name, left, q.ResumesFlood())
		}
	}
}

func TestAFloodEndsWhenTheQueueIsEmpty(t *testing.T) {
	q, dst := queueWith(t, 10), make([]batch.Datagram, 200)
	q.NoteFull()
	if q.HasLightMessage() {
		t.Error("a flood counts as a light message")
	}
	q.Take(dst)
	appendDatagrams(t, q, 80)
	if !q.HasLightMessage() {
		t.Error("a burst does not count as a light message")
	}
	q.Limit.Begin()
	if n, _ := q.Take(dst); n != 80 || q.HasLightMessage() {
		t.Errorf("a step takes %d of 80 datagrams; a light message waits afterwards: %v", n, q.HasLightMessage())
	}
}

func TestOnlyAFullReceiveOfSingleDatagramsIsRepeated(t *testing.T) {
	full := make([]batch.Received, ArrivalsPerPass)
	withTrain := make([]batch.Received, ArrivalsPerPass)
	withTrain[7].SegmentBytes = 1472
	for _, c := range []struct {
		name       string
		arrivals   []batch.Received
		light      bool
		elapsed    int64
		want, asks bool
	}{
		{name: "a full receive", arrivals: full, elapsed: drainTime - 1, want: true, asks: true},
		{name: "a long drain", arrivals: full, elapsed: drainTime, asks: true},
		{name: "a waiting message", arrivals: full, light: true, asks: true},
		{name: "one arrival fewer", arrivals: full[1:]},
		{name: "a train", arrivals: withTrain},
	} {
		asked := false
		hasLightMessage := func() bool {
			asked = true
			return c.light
		}
		elapsed := func() int64 {
			asked = true
			return c.elapsed
		}
		if got := ReceivesAgain(c.arrivals, hasLightMessage, elapsed); got != c.want || asked != c.asks {
			t.Errorf("%s: receives again: %v, has asked its driver: %v", c.name, got, asked)
		}
	}
}
