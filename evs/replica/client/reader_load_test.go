package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica/client"
)

// countFailures lets workers repeat a query, and returns how many queries have failed.
func countFailures(r *client.Reader, workers, rounds int, limit time.Duration, query string) int64 {
	var failures atomic.Int64
	together(workers, func(int) {
		for range rounds {
			if queryWithin(r, limit, query) != nil {
				failures.Add(1)
			}
		}
	})
	return failures.Load()
}

func TestBusyReaderKeepsItsOrderAfterACallerHasLeft(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, _ := watchedReader(s)
		time.AfterFunc(300*time.Millisecond, func() { queryWithin(r, time.Millisecond, "20ms") })
		if n := countFailures(r, 200, 5, 500*time.Millisecond, "20ms"); n > 0 {
			t.Errorf("%d queries fail", n)
		}
	})
}

func TestNewReaderOpensItsConnectionsTogether(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		watchedReader(s)
		o := client.Options{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			time.Sleep(100 * time.Millisecond)
			return s.dial(ctx, "1")
		}}
		for query, limit := range map[string]time.Duration{"": 120 * time.Millisecond, "20ms": 300 * time.Millisecond} {
			if n := countFailures(newReader(t, o), 100, 1, limit, query); n > 0 {
				t.Errorf("%d queries %q fail", n, query)
			}
		}
	})
}

func TestBatchesShrinkForSlowQueriesAndGrowAgain(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, _ := watchedReader(s)
		s.Disturb(evstest.Faults{Delay: 10 * time.Millisecond})
		for _, x := range []struct {
			query string
			limit time.Duration
		}{{"50ms", 300 * time.Millisecond}, {"", 65 * time.Millisecond}} {
			countFailures(r, 64, 5, time.Minute, x.query)
			if n := countFailures(r, 64, 5, x.limit, x.query); n > 0 {
				t.Errorf("%d queries %q fail", n, x.query)
			}
		}
	})
}

func TestLongAnswersReuseTheirConnections(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		watchedReader(s)
		var dials atomic.Int64
		r := newReader(t, client.Options{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			dials.Add(1)
			time.Sleep(4 * time.Millisecond)
			return s.dial(ctx, "1")
		}})
		together(64, func(int) {
			for range 10 {
				w := &hookWriter{before: func() { time.Sleep(time.Millisecond) }}
				if _, err := r.Query(t.Context(), []byte("100000"), w); err != nil {
					t.Error(err)
				}
			}
		})
		if n := dials.Load(); n > 80 {
			t.Errorf("640 answers take %d connections", n)
		}
	})
}

// The connections can answer 26 of these queries a second, and get 50. A Reader ends so slow a query when its caller leaves.
func TestReaderKeepsAnsweringUnderAnOverloadOfSlowQueries(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, _ := watchedReader(s)
		var answered atomic.Int64
		together(500, func(i int) {
			time.Sleep(time.Duration(i) * 20 * time.Millisecond)
			if queryWithin(r, time.Second, "600ms") == nil && i >= 250 {
				answered.Add(1)
			}
		})
		if answered.Load() < 100 {
			t.Errorf("%d answers in the last five seconds", answered.Load())
		}
	})
}

func TestSlowQueryDoesNotFailTheQuickOnesOfABusyReader(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, _ := watchedReader(s)
		time.AfterFunc(300*time.Millisecond, func() { queryWithin(r, time.Minute, "600ms") })
		if n := countFailures(r, 200, 8, 400*time.Millisecond, "20ms"); n > 0 { // In order, they take up to 376 ms.
			t.Errorf("%d queries fail", n)
		}
	})
}
