package congestion

import "testing"

// link is a fluid model of the path to member 2 of three.
type link struct {
	c       *Controller
	now     int64
	limit   Limit
	service int64   // ns for one datagram
	trip    int64   // ns without a queue
	loss    float64 // share of the datagrams that is lost at random
}

const testWindow = 1000

func newLink(service, trip int64) *link {
	l := &link{c: New(3, testWindow), service: service, trip: trip}
	l.c.NoteBound(2, trip)
	return l
}

// run lets a time pass, and returns the mean window of its second half.
func (l *link) run(d int64) int {
	var sum, rounds int
	for end := l.now + d; l.now < end; {
		window := l.limit.Window
		if window == 0 {
			window = testWindow
		}
		trip, lost := max(l.trip, int64(window)*l.service), int(l.loss*float64(window)+0.5)
		l.c.NoteTrip(1, 1000)
		l.c.NoteTrip(2, trip)
		l.c.NoteLoss(2, lost, lost)
		round := max(trip, int64(window)*l.limit.Interval)
		if l.now += round; l.now > end-d/2 {
			sum, rounds = sum+window, rounds+1
		}
		l.limit = l.c.EndRound(l.now, Round{Nanos: round, Datagrams: window, Waiting: 1})
	}
	return sum / rounds
}

func TestTheLimitFollowsTheLink(t *testing.T) {
	l := newLink(ms/10, ms/10)
	if w := l.run(1500 * ms); w < 20 || w > 30 || l.limit.Member != 2 || l.limit.Delay < ms {
		t.Errorf("slow link: window %d, %+v", w, l.limit)
	}
	l.trip = 20 * ms
	if w := l.run(8000 * ms); w < 200 || w > 350 {
		t.Errorf("window %d, after the path has become 200 datagrams long", w)
	}
	l.service, l.trip = 1, ms
	if l.run(100 * ms); l.limit != (Limit{}) {
		t.Errorf("free link: %+v", l.limit)
	}
}

func TestTwoLateAnswersAreNoQueue(t *testing.T) {
	l := newLink(1, ms)
	for range 10 {
		l.run(ms)
		l.trip = 50 * ms
		if l.run(100 * ms); l.limit != (Limit{}) {
			t.Fatalf("%+v", l.limit)
		}
		l.trip = ms
	}
}

func TestRandomLossKeepsTheWindow(t *testing.T) {
	for _, loss := range []float64{0.002, 0.01, 0.05, 0.3, 0.5} {
		l := newLink(1, ms)
		l.loss = loss
		if w := l.run(30_000 * ms); w < testWindow*95/100 {
			t.Errorf("loss %v: window %d", loss, w)
		}
	}
}

func TestRandomLossDoesNotThrottleASmallWindow(t *testing.T) {
	c, paced := New(3, minWindow), 0
	for round := range int64(1000) {
		c.NoteLoss(2, 5, 5)
		if c.EndRound(round*10*ms, Round{Nanos: 10 * ms, Datagrams: 16, Waiting: 1}).Interval > 0 {
			paced++
		}
	}
	if paced == 0 || paced > 30 {
		t.Errorf("%d of 1000 rounds were paced, want one short experiment", paced)
	}
}

func TestCongestionCollapseIsNotRandomLoss(t *testing.T) {
	c := New(3, testWindow)
	for round, datagrams := range []int{1000, 1000, 100, 60} {
		c.NoteLoss(2, datagrams*6/10, sampleGaps)
		c.EndRound(int64(round)*100*ms, Round{Nanos: 100 * ms, Datagrams: datagrams, Waiting: 2})
		if !c.loss.congested {
			t.Fatalf("round %d: a loss of %.2f is tolerated", round, c.loss.tolerated)
		}
	}
	if c.window > testWindow/10 {
		t.Errorf("window %.0f, for a path that carries a few datagrams in a millisecond", c.window)
	}
}

func TestLateReportsOfRandomLossStartNoExperiment(t *testing.T) {
	c := New(3, testWindow)
	c.loss.tolerate(0, 0.2)
	for round := range 100 {
		datagrams := [2]int{800, 80}
		lost := datagrams[1-round%2] / 5
		c.NoteLoss(2, lost, lost)
		if l := c.EndRound(int64(round)*ms, Round{Nanos: ms, Datagrams: datagrams[round%2], Waiting: 1}); l != (Limit{}) {
			t.Fatalf("round %d: %+v", round, l)
		}
	}
}

func TestResumeKeepsTheLimit(t *testing.T) {
	c, want := New(3, testWindow), Limit{Window: 16, Member: 2}
	c.Resume(want)
	got := c.EndRound(ms, Round{Nanos: ms, Datagrams: 15, Waiting: 2})
	if got.Window != want.Window || got.Member != want.Member {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRandomLossIsForgotten(t *testing.T) {
	c := New(3, testWindow)
	c.loss.tolerate(0, 0.2)
	c.NoteLoss(2, sampleGaps, sampleGaps)
	if c.EndRound(3*lossMemory, Round{Nanos: ms, Datagrams: 100}); !c.loss.congested {
		t.Error("loss is tolerated long after the experiment")
	}
}

func TestLossThatHasStoppedWasNotRandom(t *testing.T) {
	c := New(3, testWindow)
	c.loss.tolerate(0, 0.3)
	for round := range int64(4) {
		c.EndRound(round*ms, Round{Nanos: ms, Datagrams: 1000})
	}
	c.NoteLoss(2, 200, sampleGaps)
	if c.EndRound(4*ms, Round{Nanos: ms, Datagrams: 1000}); !c.loss.congested {
		t.Error("new loss is tolerated")
	}
}

func TestASlightlyLongerRouteKeepsTheLinkFull(t *testing.T) {
	for _, trip := range []int64{ms, 2 * ms, 3 * ms} {
		l := newLink(12_000, ms/20)
		l.run(700 * ms)
		l.trip = trip
		if w, want := l.run(6000*ms), int(trip/l.service); w < want {
			t.Errorf("window %d for a path of %d datagrams", w, want)
		}
	}
}

func TestALightLoadIsNotLimitedForAForeignQueue(t *testing.T) {
	c := New(3, testWindow)
	c.NoteBound(2, ms/10)
	for round := range int64(100) {
		c.NoteTrip(2, 25*ms)
		if l := c.EndRound((round+1)*25*ms, Round{Nanos: 25 * ms, Datagrams: 75}); l != (Limit{}) {
			t.Fatalf("round %d: %+v", round, l)
		}
	}
}
