package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

func TestCloseDeliversTheCommandsOfConcurrentSends(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		s.Disturb(evstest.Faults{Delay: time.Millisecond})
		o := s.at("1", "2", "3")
		c := connect(t.Context(), t, o)
		var running sync.WaitGroup
		var accepted, received uint64
		running.Go(func() {
			for _, err := c.Send(t.Context(), nil); err == nil; _, err = c.Send(t.Context(), nil) {
				accepted++
			}
		})
		running.Go(func() {
			for _, err := c.Receive(t.Context()); err == nil; _, err = c.Receive(t.Context()) {
				received++
			}
		})
		time.Sleep(5 * time.Millisecond)
		testenv.Must(t, c.Close())
		running.Wait()
		if applied, err := client.Retire(t.Context(), o, c.Session()); err != nil || applied != accepted || received != accepted {
			t.Errorf("%d commands were accepted, %d applied, and %d results received: %v", accepted, applied, received, err)
		}
	})
}

func TestCloseWithoutAServiceWaitsOnlyForSends(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		idle, busy := connect(t.Context(), t, s.at("1")), connect(t.Context(), t, s.at("1"))
		s.Crash(1)
		s.host(1).Replica.Close()
		_, err := busy.Send(t.Context(), nil)
		testenv.Must(t, err)
		began := time.Now()
		if err := idle.Close(); err != nil || time.Since(began) > 0 {
			t.Errorf("with nothing to deliver, after %v of simulated time: %v", time.Since(began), err)
		}
		time.AfterFunc(time.Second, func() { wantError(t, call(t.Context(), busy, "late"), client.ErrClosed, "") })
		wantError(t, busy.Close(), context.DeadlineExceeded, "commands 1 to 1 have no result")
	})
}
