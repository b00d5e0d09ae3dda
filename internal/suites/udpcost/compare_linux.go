package udpcost

import (
	"slices"
	"testing"
)

const (
	rounds = 9
	turns  = 15 // number of times that each of the compared UDP implementations sends in one round
)

// Compare runs Sock and another way in turns, and reports the medians of the rounds. A ratio
// is the CPU time of Sock divided by that of the other way, so below 1 Sock is cheaper.
func Compare(b *testing.B, other Way, sizes Sizes) {
	var send, receive, both, own []float64
	for b.Loop() {
		for range rounds {
			c, err := Round(sizes, turns, Sock, other)
			if err != nil {
				b.Fatal(err)
			}
			send = append(send, c[0].Send/c[1].Send)
			receive = append(receive, c[0].Receive/c[1].Receive)
			both = append(both, (c[0].Send+c[0].Receive)/(c[1].Send+c[1].Receive))
			own = append(own, c[0].Send+c[0].Receive)
		}
	}
	b.ReportMetric(0, "ns/op") // hides it
	b.ReportMetric(median(send), "send-ratio")
	b.ReportMetric(median(receive), "receive-ratio")
	b.ReportMetric(median(both), "both-ratio")
	b.ReportMetric(median(own), "sock-ns/datagram")
	b.Logf("ranges: send %.2f to %.2f, receive %.2f to %.2f, both %.2f to %.2f",
		slices.Min(send), slices.Max(send), slices.Min(receive), slices.Max(receive), slices.Min(both), slices.Max(both))
}

// Report runs the ways in turns, for one round in each iteration. For each way, it reports the
// median CPU time that sender and receiver together need for a datagram.
func Report(b *testing.B, sizes Sizes, ways ...Way) {
	totals := make([][]float64, len(ways))
	for b.Loop() {
		costs, err := Round(sizes, turns, ways...)
		if err != nil {
			b.Fatal(err)
		}
		for i, c := range costs {
			totals[i] = append(totals[i], c.Send+c.Receive)
		}
	}
	b.ReportMetric(0, "ns/op") // hides it
	for i, w := range ways {
		b.ReportMetric(median(totals[i]), w.Name+"-ns/datagram")
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
