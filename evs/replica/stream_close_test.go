package replica_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// forEachClose runs a test with three voters, for both ways to close a Stream of the first. applied asks the second.
func forEachClose(t *testing.T, o replica.Options, test func(t *testing.T, c *evstest.Cluster, s *replica.Stream, close func() error, applied func() int)) {
	for _, name := range []string{"Stream", "Replica"} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				state := counters{}
				all := openVoters(t, c, o, counters{}, state, counters{})
				s := all[0].NewStream()
				closeIt := map[string]func() error{"Stream": s.Close, "Replica": all[0].Close}[name]
				test(t, c, s, closeIt, func() (n int) {
					testenv.Must(t, all[1].Read(t.Context(), func() { n = int(state["a"]) }))
					return n
				})
			})
		})
	}
}

func TestCloseDeliversTheCommandsOfConcurrentSends(t *testing.T) {
	forEachClose(t, replica.Options{}, func(t *testing.T, c *evstest.Cluster, s *replica.Stream, close func() error, applied func() int) {
		c.Disturb(evstest.Faults{Delay: time.Millisecond})
		var running sync.WaitGroup
		accepted, received := 0, 0
		running.Go(func() {
			for _, err := s.Send(t.Context(), []byte("a")); err == nil; _, err = s.Send(t.Context(), []byte("a")) {
				accepted++
			}
		})
		running.Go(func() {
			for _, err := s.Receive(t.Context()); err == nil; _, err = s.Receive(t.Context()) {
				received++
			}
		})
		time.Sleep(5 * time.Millisecond)
		testenv.Must(t, close())
		running.Wait()
		if n := applied(); n != accepted || received != accepted {
			t.Errorf("%d commands were accepted, %d applied, and %d results received", accepted, n, received)
		}
	})
}

func TestCloseDeliversAfterTheLastPoll(t *testing.T) {
	forEachClose(t, replica.Options{Spin: true}, func(t *testing.T, _ *evstest.Cluster, s *replica.Stream, close func() error, applied func() int) {
		s.Poll(make([]replica.Result, 1))
		sendTimes(t, s, 1000, "a")
		testenv.Must(t, close())
		if n := applied(); n != 1000 {
			t.Errorf("%d commands were applied", n)
		}
	})
}

func TestCloseWithNothingToDeliverDoesNotWait(t *testing.T) {
	forEachClose(t, replica.Options{}, func(t *testing.T, c *evstest.Cluster, s *replica.Stream, close func() error, _ func() int) {
		sendTimes(t, s, 10, "a")
		time.Sleep(time.Second)
		c.Partition(1)
		began := time.Now()
		if err := close(); err != nil || time.Since(began) > 0 {
			t.Errorf("after %v of simulated time: %v", time.Since(began), err)
		}
	})
}

func TestCloseReportsWhatIsLeft(t *testing.T) {
	for name, loseReplica := range map[string]func(*evstest.Cluster){
		"cut off":     func(c *evstest.Cluster) { c.Partition(1) },
		"ended first": func(c *evstest.Cluster) { c.Partition(1); time.AfterFunc(time.Millisecond, func() { c.Crash(1) }) },
	} {
		t.Run(name, func(t *testing.T) {
			forEachClose(t, replica.Options{}, func(t *testing.T, c *evstest.Cluster, s *replica.Stream, close func() error, _ func() int) {
				loseReplica(c)
				sendTimes(t, s, 10, "a")
				time.Sleep(time.Second)
				began := time.Now()
				if err := close(); !errors.Is(err, replica.ErrUnknown) || time.Since(began) > 5*time.Second {
					t.Errorf("after %v of simulated time: %v", time.Since(began), err)
				}
			})
		})
	}
}

func TestReplicaDoesNotReportALossAgain(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openVoters(t, c, replica.Options{NoWait: true}, counters{}, counters{})[0]
		closed, received := r.NewStream(), r.NewStream()
		c.Partition(1)
		sendTimes(t, closed, 1, "a")
		sendTimes(t, received, 1, "a")
		if _, err := received.Receive(t.Context()); err == nil || closed.Close() == nil {
			t.Error("a Stream has not reported its loss")
		}
		testenv.Must(t, r.Close())
	})
}

func TestUnreceivedResultsDoNotDelayClose(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openVoters(t, c, replica.Options{}, padding())[0]
		r.NewStream() // An idle Stream changes nothing.
		sendTimes(t, r.NewStream(), 300, "a")
		time.Sleep(time.Second) // The last commands now wait for Receive.
		testenv.Must(t, r.Close())
	})
}

// One goroutine may close for a signal, while another checks the error.
func TestEachCloseReportsTheLoss(t *testing.T) {
	forEachClose(t, replica.Options{}, func(t *testing.T, c *evstest.Cluster, s *replica.Stream, close func() error, _ func() int) {
		c.Partition(1)
		sendTimes(t, s, 10, "a")
		for call := range 2 {
			if err := close(); !errors.Is(err, replica.ErrUnknown) {
				t.Errorf("call %d: %v", 1+call, err)
			}
		}
	})
}

func TestCloseWithinTheMachineReportsWhatItHoldsUp(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var s *replica.Stream
		closed := make(chan error, 1)
		closer := wrong{counters{}, func([]byte) []byte {
			closed <- s.Close()
			return nil
		}}
		s = openVoters(t, c, replica.Options{}, closer)[0].NewStream()
		sendTimes(t, s, 1, "a")
		if err := <-closed; !errors.Is(err, replica.ErrUnknown) {
			t.Error(err)
		}
	})
}
