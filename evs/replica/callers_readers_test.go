package replica

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs/evstest"
	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

const (
	manyReaders = 1000
	longestHold = 10 * time.Millisecond // for manyReaders
	unheldCall  = 3 * time.Millisecond  // more than a call takes that is not held
)

// lateContext keeps a read that has joined a cohort from running, as busy CPUs would, until runs is closed.
type lateContext struct {
	context.Context
	runs <-chan struct{}
}

func (c lateContext) Done() <-chan struct{} {
	<-c.runs
	return c.Context.Done()
}

// readerRig is a service on disk with callers at one replica.
type readerRig struct {
	*timedService
	host   *timedHost
	driver *driver
}

func withReaders(t *testing.T, f func(*readerRig)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		withTimedService(t, c, 3, 3, func(s *timedService) {
			c.Disturb(evstest.Faults{Delay: 100 * time.Microsecond})
			time.Sleep(time.Second)
			f(&readerRig{timedService: s, host: s.hosts[0], driver: &s.hosts[0].replica().driver})
		})
	})
}

// begin makes n calls that must succeed, and returns when they all wait.
func (r *readerRig) begin(ctx context.Context, n int, op operation) *sync.WaitGroup {
	calls := new(sync.WaitGroup)
	for range n {
		calls.Go(func() {
			if err := op(ctx); err != nil {
				r.Error(err)
			}
		})
	}
	r.running.Go(calls.Wait)
	synctest.Wait()
	return calls
}

// inOneBatch puts the reads that f begins into one batch, and likewise the commands.
func (r *readerRig) inOneBatch(f func()) {
	l := &r.driver.callers
	r.driver.update(func(_ *replication.Core, now int64) {
		l.waking.Add(1)
		l.reads.Hold(now, manyReaders)
		l.commands.Hold(now, manyReaders)
	})
	f()
	r.driver.update(func(*replication.Core, int64) { l.waking.Add(-1) })
}

// answerWithLateReader returns when a batch of n reads is answered. One of them does not run until wake is called.
func (r *readerRig) answerWithLateReader(n int) (wake func()) {
	runs := make(chan struct{})
	var prompt, late *sync.WaitGroup
	r.inOneBatch(func() {
		prompt = r.begin(r.ctx, n-1, r.read(r.host))
		late = r.begin(lateContext{Context: r.ctx, runs: runs}, 1, r.read(r.host))
	})
	prompt.Wait()
	return func() {
		close(runs)
		late.Wait()
		synctest.Wait()
	}
}

// writeTogether shows the replica that it has several writers.
func (r *readerRig) writeTogether() {
	var writers *sync.WaitGroup
	r.inOneBatch(func() { writers = r.begin(r.ctx, 2, r.do(r.host)) })
	writers.Wait()
	time.Sleep(longestHold)
}

func (r *readerRig) wantHeldFor(want time.Duration, what string, op operation) {
	r.Helper()
	began := time.Now()
	err := op(r.ctx)
	if took := time.Since(began); err != nil || took < want || took > want+unheldCall {
		r.Errorf("%s returns %v after %v, want a hold of %v", what, err, took, want)
	}
}

func (r *readerRig) wantBatchesUnderWay(want int, what string, s *scheduler) {
	r.Helper()
	n := 0
	r.driver.inspect(func(*replication.Core) {
		for range s.UnderWay() {
			n++
		}
	})
	if n != want {
		r.Errorf("%d batches of %s are under way, want %d", n, what, want)
	}
}

func TestAnsweredReadersShareOneAskAndOneEntry(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		r.writeTogether()
		wake := r.answerWithLateReader(manyReaders)
		var next []*sync.WaitGroup
		for range 20 {
			next = append(next, r.begin(r.ctx, 9, r.read(r.host)), r.begin(r.ctx, 1, r.do(r.host)))
		}
		wake()
		r.wantBatchesUnderWay(1, "reads", r.driver.callers.questions)
		r.wantBatchesUnderWay(1, "commands", r.driver.callers.batches)
		for _, calls := range next {
			calls.Wait()
		}
	})
}

func TestLateReaderDelaysOthersOnlyBriefly(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		for _, c := range []struct {
			name           string
			readers        int
			severalWriters bool
			op             operation
			held           time.Duration
		}{
			{name: "a read", readers: manyReaders, op: r.read(r.host), held: longestHold},
			{name: "a read after a short batch", readers: minHeldReads, op: r.read(r.host), held: time.Millisecond},
			{name: "one of several writers", readers: manyReaders, severalWriters: true, op: r.do(r.host), held: longestHold},
			{name: "a lone writer", readers: manyReaders, op: r.do(r.host)},
		} {
			if c.severalWriters {
				r.writeTogether()
			}
			wake := r.answerWithLateReader(c.readers)
			r.wantHeldFor(c.held, c.name, c.op)
			wake()
		}
	})
}

// Writers and readers share one count, so a hold that writers begin also waits for the readers of earlier batches.
func TestHoldForWritersExpiresBesideALateReader(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		r.writeTogether()
		wake := r.answerWithLateReader(manyReaders)
		defer wake()
		r.begin(r.ctx, 2, r.do(r.host)).Wait() // They share a batch, which leaves when the hold for the readers expires.
		r.wantHeldFor(time.Millisecond, "the next command", r.do(r.host))
	})
}

func TestFewReadersHoldNobody(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		wake := r.answerWithLateReader(minHeldReads - 1)
		defer wake()
		reader := r.begin(r.ctx, 1, r.read(r.host))
		r.wantBatchesUnderWay(1, "reads", r.driver.callers.questions)
		reader.Wait()
	})
}

// As in a load at a fixed rate, these readers do not call again.
func TestBlockedReadFunctionsHoldNobody(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		var entered sync.WaitGroup
		entered.Add(manyReaders)
		leave := make(chan struct{})
		defer close(leave)
		r.inOneBatch(func() {
			r.begin(r.ctx, manyReaders, func(ctx context.Context) error {
				return r.host.replica().Read(ctx, func() {
					entered.Done()
					<-leave
				})
			})
		})
		entered.Wait()
		r.wantHeldFor(0, "a read", r.read(r.host))
	})
}

func TestManyReadersWaitForNoDisk(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		r.writeTogether()
		for _, h := range r.hosts {
			h.sync.Store(int64(10 * longestHold))
		}
		writers := r.begin(r.ctx, 20, r.do(r.host))
		r.begin(r.ctx, manyReaders, func(context.Context) error {
			for range 5 {
				r.wantHeldFor(0, "a read", r.read(r.host))
			}
			return nil
		}).Wait()
		writers.Wait()
	})
}

func TestHeldCallsEndWithTheirContexts(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		r.writeTogether()
		wake := r.answerWithLateReader(manyReaders)
		defer wake()
		for _, op := range []operation{r.read(r.host), r.do(r.host)} {
			r.begin(r.ctx, 20, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, unheldCall)
				defer cancel()
				began := time.Now()
				err := op(ctx)
				withdrawn := errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrUnknown)
				if !withdrawn || time.Since(began) != unheldCall {
					r.Errorf("a held call returns %v after %v", err, time.Since(began))
				}
				return nil
			}).Wait()
		}
	})
}

// Callers give up at all stages of their calls. One that stayed in the count would make every later hold last to its limit.
func TestCallersWhoGiveUpLeaveNoHold(t *testing.T) {
	t.Parallel()
	withReaders(t, func(r *readerRig) {
		r.cluster.Disturb(evstest.Faults{Delay: time.Millisecond, Loss: 2})
		var all sync.WaitGroup
		for caller := range 400 {
			h := r.hosts[caller%2]
			all.Go(func() {
				for n := range 20 {
					op := r.read(h)
					if (caller+n)%5 == 0 {
						op = r.do(h)
					}
					timeout := time.Duration(1+(caller+7*n)%8) * time.Millisecond
					ctx, cancel := context.WithTimeout(r.ctx, timeout)
					began := time.Now()
					err := op(ctx)
					cancel()
					if time.Since(began) > timeout {
						r.Errorf("a call with a timeout of %v returns %v after %v", timeout, err, time.Since(began))
					}
				}
			})
		}
		all.Wait()
		for _, h := range r.hosts[:2] {
			testenv.Must(r.T, r.do(h)(r.ctx))
			s := h.replica().Stats()
			if n := h.replica().driver.callers.waking.Load(); n != 0 || s.Waiting != 0 {
				r.Errorf("%d callers still count as waking, and %d as waiting", n, s.Waiting)
			}
			if s.Reads == 0 || s.Errors == 0 {
				r.Errorf("not all outcomes occur: %d reads, %d errors", s.Reads, s.Errors)
			}
		}
	})
}
