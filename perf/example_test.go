package perf_test

import (
	"fmt"
	"log"
	"os"

	"stampede/perf"
)

func ExampleEach() {
	counters := struct {
		SentBytes uint64
		Dropped   struct{ Full, TooBig uint64 }
	}{SentBytes: 1200}
	counters.Dropped.Full++

	perf.Each(counters, func(name string, value uint64) { fmt.Println(name, value) })
	// Output:
	// sent_bytes 1200
	// dropped_full 1
	// dropped_too_big 0
}

func ExampleHistogram() {
	var micros perf.Histogram
	for latency := range int64(1000) {
		micros.Record(latency + 1)
	}

	// The exact median is 500. A quantile can be up to 1/16 too high.
	fmt.Println(micros.Count(), micros.Quantile(0.5), micros.Max())
	// Output: 1000 511 1000
}

func ExampleWritePrometheus() {
	var counters struct {
		Requests uint64
		Waiting  int
		Retries  perf.Histogram
	}
	counters.Requests, counters.Waiting = 3, 1
	for _, n := range []int64{0, 2, 9} {
		counters.Retries.Record(n)
	}

	if err := perf.WritePrometheus(os.Stdout, "app", &counters); err != nil {
		log.Fatal(err)
	}
	// Output:
	// # TYPE app_requests_total counter
	// app_requests_total 3
	// # TYPE app_waiting gauge
	// app_waiting 1
	// # TYPE app_retries summary
	// app_retries{quantile="0.5"} 2
	// app_retries{quantile="0.99"} 9
	// app_retries{quantile="0.999"} 9
	// app_retries{quantile="1"} 9
	// app_retries_sum 11
	// app_retries_count 3
}
