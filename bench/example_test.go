package bench_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"stampede/bench"
)

// This program measures the latency between three processes, with and without encryption.
func Example() {
	ctx := context.Background()
	if slices.Contains(os.Args, "worker") { // Run starts this program again for each host
		if err := bench.Work(ctx, os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
		return
	}
	request := bench.Request{
		Base:    bench.Default(),
		Engines: []string{"stampede"},
		Lists:   []bench.List{{Flag: "seal", Values: []string{"off", "on"}}},
		Repeat:  1, // it takes about 10 to tell a difference from noise
	}
	request.Base.Rate = 1000
	request.Base.Warmup = 0
	request.Base.Duration = 100 * time.Millisecond
	plan, err := request.Plan()
	if err != nil {
		log.Fatal(err)
	}
	results, err := bench.Run(ctx, bench.Options{Plan: plan, Worker: []string{os.Args[0], "worker"}, Table: os.Stderr})
	if err != nil {
		log.Fatal(err)
	}
	for _, r := range results { // r.LatencyUS has the figures
		fmt.Println(r.Variant, "was right:", r.Wrong() == nil)
	}
	// Output:
	// seal=off was right: true
	// seal=on was right: true
}
