package worker

import (
	"time"

	"stampede/evs"
)

// roundTrips has samples of the round trip to each other host, taken while the network limits the senders. Messages then
// wait before they are sent, and reach all hosts equally late. Only the round trips show at which port the queue is.
type roundTrips map[int]roundTripSum

type roundTripSum struct {
	total   time.Duration
	samples int
}

// minRoundTripSamples keeps a moment of congestion from counting. It takes half a second at the usual interval of reports.
const minRoundTripSamples = 5

func (r roundTrips) sample(s evs.Stats) {
	if s.Bottleneck == 0 {
		return
	}
	for _, other := range s.Others {
		if other.RoundTrip > 0 {
			sum := r[int(other.ID)]
			r[int(other.ID)] = roundTripSum{total: sum.total + other.RoundTrip, samples: sum.samples + 1}
		}
	}
}

func (r roundTrips) means() map[int]time.Duration {
	means := map[int]time.Duration{}
	for host, sum := range r {
		if sum.samples >= minRoundTripSamples {
			means[host] = sum.total / time.Duration(sum.samples)
		}
	}
	return means
}
