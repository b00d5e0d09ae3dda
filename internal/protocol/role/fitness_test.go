package role

import "testing"

// A situation is what member 0 of three measures for some seconds. Both of its paths are alike.
type situation struct {
	leastTrip, usualTrip int64
	sent, received, lost int // datagrams in each sampleInterval
	queued               int
}

// rating returns the rating of the member as the sequencer, beside two members that have the best rating.
func (s situation) rating(t Traffic) Rating {
	var f Fitness
	path := Path{Candidate: true, LeastTrip: s.leastTrip, UsualTrip: max(s.leastTrip, s.usualTrip)}
	view := View{Traffic: t, IsSequencer: true, Queued: s.queued}
	for now := int64(sampleInterval); now < 5000*ms; now += sampleInterval {
		for range s.sent {
			f.NoteSent(now)
		}
		for range s.received {
			f.NoteReceived(now)
		}
		path.SentFrom += uint32(s.received)
		path.LostFrom += uint32(s.lost)
		view.Carried += uint64(s.sent + s.received)
		view.Paths = []Path{path, path, path}
		f.Sample(now, &view)
	}
	return f.Rating(t, 1)
}

// wantScores checks the score that each kind of traffic gives in the situation.
func (s situation) wantScores(t *testing.T, scores map[Traffic]float64) {
	t.Helper()
	for traffic, score := range scores {
		if got, want := s.rating(traffic), ratingOf(score); got != want {
			t.Errorf("%+v: rating %d, want %d", traffic, got, want)
		}
	}
}

func TestOnlyTheShortestTripCountsWhileSendersWait(t *testing.T) {
	situation{leastTrip: 3 * ms, usualTrip: 9 * ms}.wantScores(t, map[Traffic]float64{
		{}:                  9 * ms,
		{SendersWait: true}: 3 * ms,
	})
}

func TestQueueOfOwnFloodCountsOnlyIfOthersAvoidIt(t *testing.T) {
	situation{leastTrip: 9 * ms, sent: 200, received: 200, queued: 24}.wantScores(t, map[Traffic]float64{
		{Congested: true}:                                        9 * ms,
		{SelfFloods: true}:                                       9 * ms,
		{Congested: true, SelfFloods: true}:                      3 * ms,
		{Congested: true, SelfFloods: true, OneLinkFloods: true}: 9 * ms,
	})
}

func TestLossFromCongestionDoesNotCount(t *testing.T) {
	situation{leastTrip: ms / 10, received: 100, lost: 10}.wantScores(t, map[Traffic]float64{
		{}:                                     ms/10 + repairDelay,
		{Congested: true}:                      ms / 10,
		{Congested: true, OneLinkFloods: true}: ms/10 + repairDelay,
	})
}

func TestFaultsAreScaledByTheDistanceDuringAFlood(t *testing.T) {
	situation{leastTrip: 5 * rackTrip, received: 100, lost: 10}.wantScores(t, map[Traffic]float64{
		{SendersFlood: true, Congested: true, OneLinkFloods: true}: 5*rackTrip + 5*repairDelay,
	})
}

func TestBusiestSenderMayBeFartherOnlyIfTheRoleSavesItTime(t *testing.T) {
	situation{leastTrip: 5 * ms, sent: 100, received: 1}.wantScores(t, map[Traffic]float64{
		{}:                   5*ms - maxExcused,
		{SendersFlood: true}: 5 * ms,
		{Congested: true}:    5 * ms,
		{Preferred: true}:    5 * ms,
	})
}

func TestDistanceOfSoleSenderCountsOnlyInAService(t *testing.T) {
	situation{leastTrip: 40 * ms, sent: 1}.wantScores(t, map[Traffic]float64{
		{}:                0,
		{Preferred: true}: 40 * ms,
	})
}
