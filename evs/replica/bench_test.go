package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
)

// nothing is a Machine without a state.
type nothing struct{ counters }

func (nothing) Apply([]byte) []byte { return nil }

// Three replicas in this process, and callers of Do at all of them, with commands of 64 bytes:
//
//	go test ./evs/replica -run - -bench Do
//
// The archives share the disk of the logs. A run needs over a million commands to write to them.
func BenchmarkDo(b *testing.B) {
	for _, where := range []string{"memory", "disk", "archive"} {
		for _, callers := range []int{1, 64, 1000} {
			b.Run(fmt.Sprintf("%s/callers=%d", where, callers), func(b *testing.B) {
				o := replica.Options{Voters: []evs.ProcessorID{1, 2, 3}}
				if where != "memory" {
					o.Dir = b.TempDir()
				}
				if where == "archive" {
					o.ArchiveBytes = 1 << 40
				}
				c := newCluster(b, 3, o)
				c.machine = func() replica.Machine { return nothing{} }
				for _, s := range c.sites {
					s.start()
				}
				command := bytes.Repeat([]byte("x"), 64)
				for _, s := range c.sites {
					if _, err := s.r.Do(context.Background(), command); err != nil {
						b.Fatal(err)
					}
				}
				var mu sync.Mutex
				var times []time.Duration
				var wg sync.WaitGroup
				b.ResetTimer()
				for i := range callers {
					n := b.N / callers
					if i < b.N%callers {
						n++
					}
					wg.Go(func() {
						own := make([]time.Duration, 0, n)
						for range n {
							t := time.Now()
							if _, err := c.sites[i%3].r.Do(context.Background(), command); err != nil {
								b.Error(err)
								return
							}
							own = append(own, time.Since(t))
						}
						mu.Lock()
						times = append(times, own...)
						mu.Unlock()
					})
				}
				wg.Wait()
				b.StopTimer()
				slices.Sort(times)
				if n := len(times); n > 0 {
					b.ReportMetric(float64(times[n/2].Microseconds()), "µs-p50")
					b.ReportMetric(float64(times[n*99/100].Microseconds()), "µs-p99")
					b.ReportMetric(float64(times[n*999/1000].Microseconds()), "µs-p99.9")
				}
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commands/s")
				b.ReportMetric(float64(c.sites[0].r.Stats().Snapshots-1), "snapshots") // The first has no commands.
			})
		}
	}
}

// The time for one command at a low rate, beside that for a SAFE message between the same processors.
func BenchmarkLatency(b *testing.B) {
	c := newCluster(b, 3, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
	c.machine = func() replica.Machine { return nothing{} }
	for _, s := range c.sites {
		s.start()
	}
	s := c.sites[0]
	command := bytes.Repeat([]byte("x"), 64)
	s.do("", "")
	g := evs.GroupNamed("safe")
	var hs []*evs.Handle
	for _, s := range c.sites {
		h := s.handle()
		if err := h.Join(testContext(b), g); err != nil {
			b.Fatal(err)
		}
		hs = append(hs, h)
	}
	buf := make([]evs.Event, 10)
	for _, h := range hs[1:] {
		go h.Serve(context.Background(), func([]evs.Event) error { return nil })
	}
	safe := func() {
		if err := hs[0].McastGroups(context.Background(), evs.Safe, []evs.Group{g}, command); err != nil {
			b.Fatal(err)
		}
		for {
			n, err := hs[0].Receive(context.Background(), buf)
			if err != nil {
				b.Fatal(err)
			}
			for _, e := range buf[:n] {
				if e.Kind == evs.Deliver {
					return
				}
			}
		}
	}
	do := func() {
		if _, err := s.r.Do(context.Background(), command); err != nil {
			b.Fatal(err)
		}
	}
	var times [2][]time.Duration
	safe()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for b.Loop() {
		for i, f := range []func(){do, safe} {
			<-tick.C
			start := time.Now()
			f()
			times[i] = append(times[i], time.Since(start))
		}
	}
	for i := range times {
		slices.Sort(times[i])
	}
	n := len(times[0]) / 2
	b.ReportMetric(float64(times[0][n].Microseconds()), "µs-Do-p50")
	b.ReportMetric(float64(times[1][n].Microseconds()), "µs-SAFE-p50")
	b.ReportMetric(float64(times[0][n])/float64(times[1][n]), "ratio")
}
