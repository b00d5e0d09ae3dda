package replica_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// echoes counts how often each command is applied, and returns the command.
type echoes map[string]int

func (m echoes) Apply(command []byte) []byte {
	m[string(command)]++
	return command
}

func (echoes) Snapshot(io.Writer) error { return nil }
func (echoes) Restore(io.Reader) error  { return nil }

// openEcho opens one of two voters.
func openEcho(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, m echoes) *replica.Replica {
	r, err := replica.Open(t.Context(), c.Handle(id), m, replica.Options{Name: "echo", InMemory: true, Voters: ids{1, 2}})
	testenv.Must(t, err)
	t.Cleanup(func() { r.Close() })
	return r
}

// Callers share batches and contexts in all combinations. Each gets its own result, or returns when its own context ends.
func TestCallsOfOneBatchEndIndependently(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	var answered, unknown, withdrawn int
	for round := range 6 {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			applied := echoes{}
			r := openEcho(t, c, 1, applied)
			lateMajority := round%2 == 0
			if !lateMajority {
				openEcho(t, c, 2, echoes{})
				time.Sleep(time.Second)
			}
			c.Disturb(evstest.Faults{Delay: time.Millisecond})

			contexts := []context.Context{context.Background(), t.Context()}
			for i := range 5 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+i)*700*time.Microsecond)
				defer cancel()
				contexts = append(contexts, ctx)
			}
			command := func(i int) string { return fmt.Sprintf("%064d", i) }
			errs := make([]error, 1500)
			var all sync.WaitGroup
			for i := range errs {
				if i%300 == 299 {
					time.Sleep(500 * time.Microsecond)
				}
				ctx := contexts[c.Rand.IntN(len(contexts))]
				began := time.Now()
				check := func(err error) {
					deadline, limited := ctx.Deadline()
					late := limited && time.Since(deadline) > 0 && time.Since(began) > 0
					if late || err != nil && !errors.Is(err, ctx.Err()) {
						t.Errorf("call %d returns %v after %v", i, err, time.Since(began))
					}
				}
				all.Go(func() { check(r.Read(ctx, func() {})) })
				all.Go(func() {
					result, err := r.Do(ctx, []byte(command(i)))
					if err == nil && string(result) != command(i) {
						t.Errorf("call %d gets the result %q", i, result)
					}
					check(err)
					errs[i] = err
				})
			}
			if lateMajority {
				openEcho(t, c, 2, echoes{})
			}
			all.Wait()
			time.Sleep(time.Second)
			r.Peek(func() {
				for i, err := range errs {
					switch n := applied[command(i)]; {
					case err == nil && n == 1:
						answered++
					case errors.Is(err, replica.ErrUnknown) && n <= 1:
						unknown++
					case err != nil && n == 0:
						withdrawn++
					default:
						t.Errorf("call %d returns %v, and is applied %d times", i, err, n)
					}
				}
			})
		})
	}
	if min(answered, unknown, withdrawn) == 0 {
		t.Errorf("not all outcomes occur: %d answered, %d unknown, %d withdrawn", answered, unknown, withdrawn)
	}
}

// The reads that have begun a batch give up while there is no majority. Those that have joined them go on waiting.
func TestReadsOutlastThoseThatBeganTheirBatch(t *testing.T) {
	t.Parallel()
	for _, want := range []error{nil, replica.ErrClosed} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			r := openEcho(t, c, 1, echoes{})
			var all sync.WaitGroup
			defer all.Wait()
			read := func(ctx context.Context, want error) {
				for range 50 {
					all.Go(func() {
						if err := r.Read(ctx, func() {}); !errors.Is(err, want) {
							t.Errorf("Read returns %v, want %v", err, want)
						}
					})
				}
			}
			wantPending := func(n int) {
				synctest.Wait()
				if got := r.Stats().Waiting; got != n {
					t.Errorf("%d reads are pending, want %d", got, n)
				}
			}
			hasty, cancel := context.WithCancel(t.Context())
			read(hasty, context.Canceled)
			wantPending(50)
			patient, stop := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(stop)
			read(patient, want)
			wantPending(100)
			cancel()
			wantPending(50)
			if want == nil {
				openEcho(t, c, 2, echoes{})
			} else {
				r.Close()
			}
		})
	}
}

// A read that takes less than a round trip of simulated time has used a question that was asked before it began.
func TestReadJoinsNoEarlierQuestion(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openEcho(t, c, 1, echoes{})
		openEcho(t, c, 2, echoes{})
		const delay = time.Millisecond
		c.Disturb(evstest.Faults{Delay: delay})
		time.Sleep(time.Second)
		var all sync.WaitGroup
		for range 1000 {
			time.Sleep(delay / 100)
			all.Go(func() {
				began := time.Now()
				if err := r.Read(t.Context(), func() {}); err != nil || time.Since(began) < 2*delay {
					t.Errorf("Read returns %v after %v", err, time.Since(began))
				}
			})
		}
		all.Wait()
	})
}

// A new epoch drops the batches whose callers have all left. Run fails if a goroutine still waits for their answers.
func TestDroppedBatchLeavesNoGoroutine(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openEcho(t, c, 1, echoes{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var all sync.WaitGroup
		for range 100 { // These calls share a batch, because they wait for the first epoch.
			all.Go(func() {
				if _, err := r.Do(ctx, []byte("x")); !errors.Is(err, replica.ErrUnknown) {
					t.Errorf("Do returns %v, want ErrUnknown", err)
				}
			})
		}
		c.Disturb(evstest.Faults{Delay: 10 * time.Millisecond})
		openEcho(t, c, 2, echoes{})
		for r.Status().Committed == 0 {
			time.Sleep(time.Millisecond)
		}
		c.Disturb(evstest.Faults{Loss: 100})
		time.Sleep(100 * time.Millisecond)
		cancel()
		all.Wait()
		time.Sleep(time.Second)
		c.Heal()
		time.Sleep(5 * time.Second)
		_, err := r.Do(t.Context(), []byte("y"))
		testenv.Must(t, err)
	})
}
