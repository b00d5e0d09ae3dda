package worker

import (
	"maps"
	"testing"
	"time"

	"stampede/evs"
)

func TestRoundTripsCountOnlyUnderLastingCongestion(t *testing.T) {
	stats := func(bottleneck evs.ProcessorID, trip time.Duration) evs.Stats {
		return evs.Stats{Bottleneck: bottleneck, Others: []evs.OtherProcessor{{ID: 2, Measured: evs.Measured{RoundTrip: trip}}, {ID: 3}}}
	}
	r := roundTrips{}
	for range minRoundTripSamples {
		if got := r.means(); len(got) > 0 {
			t.Fatalf("too few samples give %v", got)
		}
		r.sample(stats(0, time.Millisecond))
		r.sample(stats(2, 40*time.Millisecond))
	}
	if got := r.means(); !maps.Equal(got, map[int]time.Duration{2: 40 * time.Millisecond}) {
		t.Errorf("the means are %v", got)
	}
}
