package replica

import (
	"context"
	"flag"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// healthyLoad is a load that a service answers in time, apart from one pause. It has periodic bursts, single calls
// between them, and a few callers who cancel almost at once.
type healthyLoad struct {
	Kind        string
	Cost, Delay time.Duration // time to apply a command, and to carry a datagram
	Burst       int
	Timeout     time.Duration
	Cancels     bool // whether callers cancel their contexts, which then have no deadline
	Pause       time.Duration
}

func drawHealthyLoad(random *rand.Rand, kind string) healthyLoad {
	l := healthyLoad{
		Kind:    kind,
		Cost:    pick(random, 0, 0, 200*time.Microsecond),
		Delay:   pick[time.Duration](random, 5, 10) * time.Millisecond,
		Burst:   pick(random, 50, 100, 300),
		Cancels: random.IntN(3) == 0,
	}
	burstTime := 4*l.Delay + time.Duration(l.Burst)*l.Cost
	l.Timeout = burstTime * pick[time.Duration](random, 11, 13, 16) / 10
	l.Pause = l.Timeout * pick[time.Duration](random, 2, 3)
	return l
}

// newContext returns a context that ends after a timeout. For plain FIFO, it announces a deadline that no answer
// misses, so that its call is never held or passed over.
func (l healthyLoad) newContext(parent context.Context, timeout time.Duration, fifo bool) (ctx context.Context, cancel func()) {
	switch {
	case fifo:
		ctx, cancel = context.WithTimeout(parent, 1000*time.Hour)
	case l.Cancels:
		ctx, cancel = context.WithCancel(parent)
	default:
		return context.WithTimeout(parent, timeout)
	}
	time.AfterFunc(timeout, cancel)
	return ctx, cancel
}

// offer runs the load, and returns the number of failed calls without those that are cancelled at once.
func (l healthyLoad) offer(s *timedService, fifo bool) int64 {
	const bursts, callsBetween, pausedBurst = 7, 10, 1
	o := map[string]func(*timedHost) operation{"Do": s.do, "Call": s.call, "Query": s.query}[l.Kind](s.hosts[0])
	fails := func(timeout time.Duration) bool {
		ctx, cancel := l.newContext(s.ctx, timeout, fifo)
		defer cancel()
		return o(ctx) != nil
	}
	var failures atomic.Int64
	call := func() {
		if fails(l.Timeout) {
			failures.Add(1)
		}
	}
	var callers sync.WaitGroup
	for burst := range bursts {
		if burst == pausedBurst {
			s.pauseAll(l.Pause)
			callers.Go(func() { s.do(s.hosts[0])(s.ctx) })
			time.Sleep(l.Timeout / 2)
		}
		for range l.Burst {
			callers.Go(call)
		}
		callers.Go(func() { fails(l.Timeout / 4) })
		for range callsBetween {
			time.Sleep(3 * l.Timeout / callsBetween)
			callers.Go(call)
		}
	}
	callers.Wait()
	return failures.Load()
}

func (l healthyLoad) countFailures(t *testing.T, fifo bool) (failures int64) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		c.Disturb(evstest.Faults{Delay: l.Delay})
		withSpeeds(t, c, l.Cost, time.Millisecond, func(s *timedService) { failures = l.offer(s, fifo) })
	})
	return failures
}

var healthySeeds = flag.Uint64("healthy-seeds", testenv.Seeds(8, 100), "how many loads TestHealthyServiceFailsNoMoreCallsThanFIFO tries")

func TestHealthyServiceFailsNoMoreCallsThanFIFO(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	kinds := []string{"Call", "Do", "Call", "Query"}
	var total, totalFIFO int64
	for seed := range *healthySeeds {
		l := drawHealthyLoad(rand.New(rand.NewPCG(seed, 0)), kinds[seed%uint64(len(kinds))])
		failures := l.countFailures(t, false)
		fifo := l.countFailures(t, true)
		t.Logf("%+v: %d failures, and %d under FIFO", l, failures, fifo)
		total += failures
		totalFIFO += fifo
	}
	t.Logf("in all: %d failures, and %d under FIFO", total, totalFIFO)
	if total > totalFIFO*105/100 {
		t.Error("overload control fails over 5 % more calls than FIFO")
	}
}

func TestLongerRoundTripsAreNoOverload(t *testing.T) {
	t.Parallel()
	testWithSpeeds(t, 0, time.Millisecond, func(s *timedService) {
		call := s.call(s.hosts[0])
		s.cluster.Disturb(evstest.Faults{Delay: 30 * time.Millisecond})
		l := &openLoad{timedService: s, operations: []operation{call}, timeout: 150 * time.Millisecond}
		for round := range 8 {
			for range 1000 {
				s.running.Go(func() { l.succeeds(call) })
			}
			time.Sleep(500 * time.Millisecond)
			if failures := l.failures.Swap(0); round >= 5 && failures > 0 {
				s.Errorf("%d calls of burst %d fail", failures, round)
			}
		}
	})
}
