package replica_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// load describes requests that arrive at random times, whether or not earlier ones are answered.
type load struct {
	voters  int
	at      int     // number of replicas at which they arrive
	perTrip float64 // requests in each round trip of the network
	loss    float64
	via     string
}

// request returns a function that sends one request to a replica.
func (l load) request(t *testing.T, r *replica.Replica) func(context.Context, []byte) ([]byte, error) {
	switch l.via {
	case "Read":
		return func(ctx context.Context, _ []byte) ([]byte, error) { return nil, r.Read(ctx, func() {}) }
	case "port":
		c, err := client.Connect(t.Context(), client.Options{Dial: r.Dial})
		testenv.Must(t, err)
		t.Cleanup(func() { c.Close() })
		return c.Call
	}
	return r.Do
}

// measure returns the median and the 99th percentile of the latency, in round trips of simulated time.
func (l load) measure(t *testing.T, c *evstest.Cluster) (p50, p99 float64) {
	const trip = time.Millisecond
	o := replica.Options{Name: "trips", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3, 4, 5}[:l.voters], MinVersion: 1, MaxVersion: 1}
	c.Disturb(evstest.Faults{Delay: trip / 2})
	var all []*replica.Replica
	for _, id := range o.Voters {
		r, err := replica.Open(t.Context(), c.Handle(id), mirror{counters{}}, o)
		testenv.Must(t, err)
		defer r.Close()
		all = append(all, r)
	}
	time.Sleep(3 * time.Second)
	var requests []func(context.Context, []byte) ([]byte, error)
	for _, r := range all[:l.at] {
		requests = append(requests, l.request(t, r))
	}
	c.Disturb(evstest.Faults{Delay: trip / 2, Loss: l.loss})
	times := make([]float64, (1+4*int(l.loss))*min(2000, int(2000*l.perTrip))) // in a short run, one lost repair would decide the 99th percentile
	var calls sync.WaitGroup
	for i := range times {
		time.Sleep(time.Duration(c.Rand.ExpFloat64() * float64(trip) / l.perTrip))
		calls.Go(func() {
			began := time.Now()
			if _, err := requests[i%l.at](t.Context(), make([]byte, 64)); err != nil {
				t.Error(err)
			}
			times[i] = float64(time.Since(began)) / float64(trip)
		})
	}
	calls.Wait()
	times = times[len(times)/2:]
	slices.Sort(times)
	return times[len(times)/2], times[len(times)*99/100]
}

func TestConcurrentRequestsTakeAboutOneRoundTrip(t *testing.T) {
	testenv.NotShort(t)
	for _, x := range []struct {
		name string
		load
		p50, p99 float64
	}{
		{"rare commands", load{voters: 3, at: 1, perTrip: .1}, 1.15, 1.3},
		{"many commands", load{voters: 3, at: 1, perTrip: 10}, 1.15, 1.3},
		{"through the port", load{voters: 3, at: 1, perTrip: 10, via: "port"}, 1.15, 1.3},
		{"at each replica", load{voters: 3, at: 3, perTrip: 10}, 1.15, 1.3},
		{"five voters", load{voters: 5, at: 5, perTrip: 10}, 1.65, 1.8},
		{"reads", load{voters: 3, at: 1, perTrip: 10, via: "Read"}, 1.3, 1.7},
		{"loss", load{voters: 3, at: 3, perTrip: 10, loss: 1}, 1.3, 3.8},
	} {
		t.Run(x.name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				p50, p99 := x.measure(t, c)
				if t.Logf("round trips: p50 %.2f, p99 %.2f", p50, p99); p50 > x.p50 || p99 > x.p99 {
					t.Errorf("want at most %.2f and %.2f", x.p50, x.p99)
				}
			})
		})
	}
}

// Every other caller gives up while its command waits, and that command has no effect.
func TestCommandsCollectInOneBatchWhileTheMachineIsBusy(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		release := make(chan struct{})
		m := wrong{counters{}, func([]byte) []byte { <-release; return nil }}
		r, err := replica.Open(t.Context(), c.Handle(1), m, alone(""))
		testenv.Must(t, err)
		defer r.Close()
		testenv.Must(t, r.Read(t.Context(), func() {}))
		before := r.Status().Last
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Minute, time.Second}[i%2])
				defer cancel()
				if _, err := r.Do(ctx, []byte("a")); (err == nil) != (i%2 == 0) || errors.Is(err, replica.ErrUnknown) {
					t.Errorf("caller %d gets %v", i, err)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		close(release)
		calls.Wait()
		if n := r.Status().Last - before; n != 2 {
			t.Errorf("the commands took %d entries, want 2", n)
		}
		countA(t, r, "11")
	})
}

// A command that waits behind a batch is submitted although none of that batch's callers calls again.
func TestHeldCommandNeedsNoFurtherCall(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		release := make(chan struct{})
		m := wrong{counters{}, func([]byte) []byte { <-release; return nil }}
		r, err := replica.Open(t.Context(), c.Handle(1), m, alone(t.TempDir()))
		testenv.Must(t, err)
		defer r.Close()
		testenv.Must(t, r.Read(t.Context(), func() {}))
		var calls sync.WaitGroup
		begin := func(timeout time.Duration, want error) {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if _, err := r.Do(ctx, []byte("a")); !errors.Is(err, want) {
					t.Errorf("Do returns %v, want %v", err, want)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		for range 3 {
			begin(time.Minute, nil)
		}
		begin(time.Second, replica.ErrUnknown)
		release <- struct{}{} // the first command ends, and the other three become one batch
		time.Sleep(2 * time.Second)
		begin(time.Minute, nil)
		close(release)
		calls.Wait()
	})
}
