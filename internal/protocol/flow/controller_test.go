package flow

import "testing"

// link is a fluid model of the path to member 2 of three.
type link struct {
	c       *controller
	now     int64
	limit   Limit
	service int64   // ns for one datagram
	trip    int64   // ns without a queue
	loss    float64 // share of the datagrams that is lost at random
}

const testWindow = 1000

func newLink(service, trip int64) *link {
	l := &link{c: newController(3, testWindow), service: service, trip: trip}
	l.c.noteBound(2, trip)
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
		l.c.noteTrip(1, 1000)
		l.c.noteTrip(2, trip)
		l.c.noteLoss(2, lost, lost)
		took := max(trip, int64(window)*l.limit.Interval)
		if l.now += took; l.now > end-d/2 {
			sum, rounds = sum+window, rounds+1
		}
		l.limit = l.c.endRound(l.now, round{nanos: took, datagrams: window, waiting: 1})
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
	c, paced := newController(3, minWindow), 0
	for i := range int64(1000) {
		c.noteLoss(2, 5, 5)
		if c.endRound(i*10*ms, round{nanos: 10 * ms, datagrams: 16, waiting: 1}).Interval > 0 {
			paced++
		}
	}
	if paced == 0 || paced > 30 {
		t.Errorf("%d of 1000 rounds were paced, want one short experiment", paced)
	}
}

func TestCongestionCollapseIsNotRandomLoss(t *testing.T) {
	c := newController(3, testWindow)
	for i, datagrams := range []int{1000, 1000, 100, 60} {
		c.noteLoss(2, datagrams*6/10, sampleGaps)
		c.endRound(int64(i)*100*ms, round{nanos: 100 * ms, datagrams: datagrams, waiting: 2})
		if !c.loss.congested {
			t.Fatalf("round %d: a loss of %.2f is tolerated", i, c.loss.tolerated)
		}
	}
	if c.window > testWindow/10 {
		t.Errorf("window %.0f, for a path that carries a few datagrams in a millisecond", c.window)
	}
}

func TestLateReportsOfRandomLossStartNoExperiment(t *testing.T) {
	c := newController(3, testWindow)
	c.loss.tolerate(0, 0.2)
	for i := range 100 {
		datagrams := [2]int{800, 80}
		lost := datagrams[1-i%2] / 5
		c.noteLoss(2, lost, lost)
		if l := c.endRound(int64(i)*ms, round{nanos: ms, datagrams: datagrams[i%2], waiting: 1}); l != (Limit{}) {
			t.Fatalf("round %d: %+v", i, l)
		}
	}
}

func TestResumeKeepsTheLimit(t *testing.T) {
	c, want := newController(3, testWindow), Limit{Window: 16, Member: 2}
	c.resume(want)
	got := c.endRound(ms, round{nanos: ms, datagrams: 15, waiting: 2})
	if got.Window != want.Window || got.Member != want.Member {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRandomLossIsForgotten(t *testing.T) {
	c := newController(3, testWindow)
	c.loss.tolerate(0, 0.2)
	c.noteLoss(2, sampleGaps, sampleGaps)
	if c.endRound(3*lossMemory, round{nanos: ms, datagrams: 100}); !c.loss.congested {
		t.Error("loss is tolerated long after the experiment")
	}
}

func TestLossThatHasStoppedWasNotRandom(t *testing.T) {
	c := newController(3, testWindow)
	c.loss.tolerate(0, 0.3)
	for i := range int64(4) {
		c.endRound(i*ms, round{nanos: ms, datagrams: 1000})
	}
	c.noteLoss(2, 200, sampleGaps)
	if c.endRound(4*ms, round{nanos: ms, datagrams: 1000}); !c.loss.congested {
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
	c := newController(3, testWindow)
	c.noteBound(2, ms/10)
	for i := range int64(100) {
		c.noteTrip(2, 25*ms)
		if l := c.endRound((i+1)*25*ms, round{nanos: 25 * ms, datagrams: 75}); l != (Limit{}) {
			t.Fatalf("round %d: %+v", i, l)
		}
	}
}

func TestTheWindowBridgesPausesThatRecur(t *testing.T) {
	for period, bridged := range map[int64]bool{10 * ms: true, 1000 * ms: false} {
		var s stalls
		for now := int64(ms); now < 3000*ms; now += ms / 4 {
			if now%period >= 5*ms {
				s.note(now, uint64(now), true)
			}
		}
		c := newController(3, testWindow)
		c.noteBound(2, ms/20)
		for i := range int64(300) { // 1 Gbit/s
			c.noteTrip(2, int64(c.window)*12_000)
			c.drainIn = settleRounds
			c.endRound((i+1)*ms, round{nanos: ms, datagrams: 83, waiting: 1, stall: s.usual})
		}
		if (c.window > 5*83) != bridged {
			t.Errorf("window %.0f with a pause of 5 ms in every %d", c.window, period/ms)
		}
	}
}

func TestHeavyLossIsToleratedOnlyWhileRepairsArrive(t *testing.T) {
	c, now := newController(3, testWindow), int64(0)
	for _, retried := range []int{0, 1} {
		for range 100 {
			datagrams := int(c.window)
			lost := max(datagrams-14, 0)
			now += ms
			c.noteLoss(2, lost, lost)
			c.endRound(now, round{nanos: ms, datagrams: datagrams, waiting: 1, retried: retried * lost})
		}
		if (c.loss.tolerated == anyLoss) != (retried == 0) {
			t.Errorf("%d retries for each loss: a loss of %.2f is tolerated", retried, c.loss.tolerated)
		}
	}
}

func TestWaitForRepairsDoesNotMakeAnOverflowRandomLoss(t *testing.T) {
	c := newController(3, testWindow)
	for i, datagrams := range []int{800, 800, 200, 800, 200} {
		c.noteLoss(2, datagrams/5, sampleGaps)
		c.endRound(int64(i)*ms, round{nanos: ms, datagrams: datagrams, waiting: 1})
		if !c.loss.congested {
			t.Fatalf("round %d: a loss of %.2f is tolerated at a window of %.0f", i, c.loss.tolerated, c.window)
		}
	}
}

func TestStrayLossBesideAShallowPortKeepsTheWindow(t *testing.T) {
	const port = 150
	c := newController(3, testWindow)
	for i := range int64(1000) {
		lost := 1 + min(max(int(c.window)-port, 0), 200)
		c.noteLoss(2, lost, lost)
		c.endRound(i*ms, round{nanos: ms, datagrams: 800, waiting: 1})
		if i > 100 && (c.window < port*3/4 || c.window > port*5/4) {
			t.Fatalf("round %d: window %.0f for a port that holds %d", i, c.window, port)
		}
	}
}

func TestDrainKeepsAFastLinkBusy(t *testing.T) {
	l, least := newLink(1200, ms/10), testWindow
	for range 100 {
		l.run(1)
		if l.limit.Window > 0 {
			least = min(least, l.limit.Window)
		}
	}
	if flight := int64(least) * l.service; flight < l.trip || flight > minTarget/2 {
		t.Errorf("the smallest window lasts %d ns, with a round trip of %d", flight, l.trip)
	}
}
