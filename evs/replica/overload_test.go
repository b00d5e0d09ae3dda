package replica

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// withSpeeds runs f with three equal voters that have measured their speed.
func withSpeeds(t *testing.T, c *evstest.Cluster, cost, sync time.Duration, f func(*timedService)) {
	withTimedService(t, c, 3, 3, func(s *timedService) {
		for _, h := range s.hosts {
			h.cost.Store(int64(cost))
			h.sync.Store(int64(sync))
		}
		for i := range 9 {
			s.burst(s.do(s.hosts[i%3]), 1+int(30*time.Millisecond/max(cost, time.Millisecond)), time.Minute)
		}
		f(s)
	})
}

// testWithSpeeds is withSpeeds for a test that draws nothing.
func testWithSpeeds(t *testing.T, cost, sync time.Duration, f func(*timedService)) {
	testenv.NotShort(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) { withSpeeds(t, c, cost, sync, f) })
}

// burst runs an operation n times at once. All must succeed.
func (s *timedService) burst(o operation, n int, timeout time.Duration) {
	var callers sync.WaitGroup
	for range n {
		callers.Go(func() {
			if err := s.try(o, timeout); err != nil && !s.Failed() {
				s.Errorf("a call of a burst fails: %v", err)
			}
		})
	}
	callers.Wait()
}

func (s *timedService) pauseAll(d time.Duration) {
	for _, h := range s.hosts {
		h.pause.Store(int64(d))
	}
}

// openLoad are callers that come at random times, however many others wait.
type openLoad struct {
	*timedService
	operations []operation
	timeout    time.Duration
	cancels    bool // whether callers cancel their contexts, which then have no deadline
	retries    int

	answers, failures atomic.Int64 // numbers of answered and of failed tries; each retry counts
}

// offer lets callers come at a mean interval for some time. It returns how many tries have ended meanwhile.
func (l *openLoad) offer(interval, duration time.Duration) (answers, failures int64) {
	random := l.cluster.Rand
	for began := time.Now(); time.Since(began) < duration; time.Sleep(time.Duration(random.ExpFloat64() * float64(interval))) {
		o := pick(random, l.operations...)
		l.running.Go(func() {
			for try := 0; !l.succeeds(o) && try < l.retries; try++ {
			}
		})
	}
	return l.answers.Swap(0), l.failures.Swap(0)
}

func (l *openLoad) newContext() (context.Context, context.CancelFunc) {
	if !l.cancels {
		return context.WithTimeout(l.ctx, l.timeout)
	}
	ctx, cancel := context.WithCancel(l.ctx)
	time.AfterFunc(l.timeout, cancel)
	return ctx, cancel
}

func (l *openLoad) succeeds(o operation) bool {
	ctx, cancel := l.newContext()
	defer cancel()
	err := o(ctx)
	if err == nil {
		l.answers.Add(1)
		return true
	}
	if !errors.Is(err, ctx.Err()) && l.ctx.Err() == nil {
		l.Errorf("a call fails with %q, and its context with %v", err, ctx.Err())
	}
	l.failures.Add(1)
	return false
}

var overloadSeeds = flag.Uint64("overload-seeds", testenv.Seeds(2, 40), "how many services TestServiceRecoversFromOverload tries")

// A service at half of its capacity fails no call. After an outage, or three seconds of up to five times its capacity, it
// fails none again within twelve of its callers' timeouts.
func TestServiceRecoversFromOverload(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for range fewIfShort(*overloadSeeds) {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			cost := pick[time.Duration](c.Rand, 2, 5, 10, 20) * time.Millisecond
			sync := pick[time.Duration](c.Rand, 0, 2, 20, 200) * time.Millisecond
			network := evstest.Faults{Delay: pick[time.Duration](c.Rand, 0, 1, 10) * time.Millisecond}
			c.Disturb(network)
			withSpeeds(t, c, cost, sync, func(s *timedService) {
				l := s.drawLoad(c.Rand)
				l.timeout += 5 * sync
				t.Logf("cost %v, sync %v, timeout %v, %d retries, cancels: %v", cost, sync, l.timeout, l.retries, l.cancels)
				if _, failures := l.offer(2*cost, 2*l.timeout); failures > 0 {
					t.Fatalf("%d calls fail without a trigger", failures)
				}
				if factor := pick[time.Duration](c.Rand, 0, 2, 3, 5); factor > 0 {
					t.Logf("a burst of %d times the capacity", factor)
					l.offer(cost/factor, 3*time.Second)
				} else {
					c.Disturb(evstest.Faults{Loss: 100})
					l.offer(2*cost, 10*time.Second)
					c.Disturb(network)
				}
				l.offer(2*cost, 12*l.timeout)
				if answers, failures := l.offer(2*cost, 2*l.timeout); failures > 0 || answers == 0 {
					t.Errorf("afterwards %d calls succeed, and %d fail", answers, failures)
				}
			})
		})
	}
}

func (s *timedService) drawLoad(random *rand.Rand) *openLoad {
	l := &openLoad{timedService: s, timeout: time.Second, cancels: random.IntN(3) == 0, retries: random.IntN(3)}
	kinds := map[string]func(*timedHost) operation{"Do": s.do, "DoAs": s.doAs, "Call": s.call}
	for range pick(random, 1, 1, 3, 10) {
		kind, h := pick(random, "Do", "DoAs", "Call", "Call"), pick(random, s.hosts...)
		s.Logf("%s at %d", kind, h.id)
		l.operations = append(l.operations, kinds[kind](h))
	}
	return l
}

// forDoAndCall runs a test with callers inside a replica, and one with callers of an outside client.
func forDoAndCall(t *testing.T, cost, sync time.Duration, f func(*timedService, operation)) {
	t.Run("Do", func(t *testing.T) { testWithSpeeds(t, cost, sync, func(s *timedService) { f(s, s.do(s.hosts[0])) }) })
	t.Run("Call", func(t *testing.T) { testWithSpeeds(t, cost, sync, func(s *timedService) { f(s, s.call(s.hosts[0])) }) })
}

func TestOverloadedServiceKeepsAnsweringAndStaysReady(t *testing.T) {
	t.Parallel()
	const cost = 10 * time.Millisecond
	forDoAndCall(t, cost, time.Millisecond, func(s *timedService, o operation) {
		l := &openLoad{timedService: s, operations: []operation{o}, timeout: time.Second}
		l.offer(cost/4, 6*time.Second)
		var patient atomic.Int64
		for _, ctx := range []context.Context{context.Background(), s.ctx} {
			go func() {
				if o(ctx) == nil {
					patient.Add(1)
				}
			}()
		}
		if answers, _ := l.offer(cost/4, 3*time.Second); answers < 240 || patient.Load() != 2 {
			s.Errorf("%d answers of 300, and %d of 2 for callers without a deadline", answers, patient.Load())
		}
		r := s.hosts[0].replica()
		var metrics strings.Builder
		WriteMetrics(&metrics, r)
		if status := r.Status(); status.Problem != "" || !strings.Contains(metrics.String(), `overloaded{service="timed",processor="1"} 1`) {
			s.Errorf("the status is %+v", status)
		}
		time.Sleep(4 * time.Second)
		if r.Status().Overloaded {
			s.Error("an idle replica is overloaded")
		}
	})
}

func TestOneSlowCommandFailsNoCall(t *testing.T) {
	t.Parallel()
	forDoAndCall(t, 2*time.Millisecond, 2*time.Millisecond, func(s *timedService, o operation) {
		l := &openLoad{timedService: s, operations: []operation{o}, timeout: time.Second}
		s.pauseAll(900 * time.Millisecond)
		if _, failures := l.offer(4*time.Millisecond, 2500*time.Millisecond); failures > 0 {
			s.Errorf("%d calls fail", failures)
		}
	})
}

func TestOneSlowCommandDoesNotSlowTheNextBurst(t *testing.T) {
	t.Parallel()
	forDoAndCall(t, 0, 200*time.Millisecond, func(s *timedService, o operation) {
		s.pauseAll(time.Second)
		testenv.Must(s.T, o(s.ctx))
		s.burst(o, 3000, 700*time.Millisecond)
	})
}

func TestReadsAreQuickBesideBulkSenders(t *testing.T) {
	t.Parallel()
	testWithSpeeds(t, time.Millisecond, 2*time.Millisecond, func(s *timedService) {
		type sender interface {
			Send(context.Context, []byte) (uint64, error)
			Receive(context.Context) (Result, error)
		}
		var receivers sync.WaitGroup
		senders := []sender{s.hosts[0].replica().NewStream(), s.connect(s.hosts[0]), s.connect(s.hosts[1])}
		began := time.Now()
		for _, bulk := range senders {
			commands := make([][]byte, 1000)
			for i := range commands {
				commands[i] = s.history.newCommand()
				_, err := bulk.Send(s.ctx, commands[i])
				testenv.Must(s.T, err)
			}
			receivers.Go(func() {
				for _, command := range commands {
					result, err := bulk.Receive(s.ctx)
					if err != nil {
						s.Error(err)
						return
					}
					s.history.noteResult(command, result.Data)
				}
			})
		}
		for range 10 {
			s.burst(s.read(s.hosts[2]), 1, 250*time.Millisecond)
		}
		receivers.Wait()
		if took := time.Since(began); took > 3100*time.Millisecond {
			s.Errorf("three seconds of work take %v", took)
		}
	})
}

func TestCallsThatExpireInAnOutageAreNeverSent(t *testing.T) {
	t.Parallel()
	testWithSpeeds(t, 0, 0, func(s *timedService) {
		c := s.connect(s.hosts[0])
		s.cluster.Disturb(evstest.Faults{Loss: 100})
		time.Sleep(3 * time.Second)
		call := s.history.writing(c.Call)
		if err := s.try(call, time.Second); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("the call returns %v", err)
		}
		if number, err := c.Send(s.ctx, s.history.newCommand()); number != 1 {
			s.Errorf("Send returns %d, %v", number, err)
		}
		s.cluster.Heal()
		testenv.Must(s.T, s.try(call, 5*time.Second))
	})
}

func TestCommitOfADatabaseCountsAsWork(t *testing.T) {
	m := machine{queue: newWorkQueue()}
	for range 2 {
		m.queue.activity.noteCommand()
		m.times.applying.Add(3)
		m.times.commits.ns.Add(40)
		if got := m.takeEffort(); got != (effort{commands: 1, busy: 43}) {
			t.Errorf("the effort is %+v", got)
		}
	}
}

func TestReplicaIsNotReadyUntilItHasAppliedWhatItMissed(t *testing.T) {
	t.Parallel()
	testWithSpeeds(t, 50*time.Millisecond, 0, func(s *timedService) {
		s.cluster.Partition(3)
		s.burst(s.do(s.hosts[0]), 100, time.Minute)
		missed := s.hosts[0].replica().Status().Applied
		s.cluster.Heal()
		r := s.hosts[2].replica()
		for ; r.machine.queue.activity.applied.Load() < missed-1; time.Sleep(10 * time.Millisecond) {
			if status := r.Status(); status.Problem == "" {
				s.Fatalf("the replica lacks entries up to %d, and has the status %+v", missed, status)
			}
		}
		time.Sleep(time.Second)
		if status := r.Status(); status.Problem != "" || status.CatchingUp {
			s.Errorf("afterwards the status is %+v", status)
		}
	})
}
