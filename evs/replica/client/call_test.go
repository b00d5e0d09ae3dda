package client_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

func TestEachCallGetsItsOwnResultAcrossAFailover(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1", "2"))
		var callers sync.WaitGroup
		for caller := range 50 {
			callers.Go(func() {
				for i := range 20 {
					if caller == 0 && i == 10 {
						s.Crash(1)
					}
					command := fmt.Sprint(caller, i)
					if result, err := c.Call(t.Context(), []byte(command)); err != nil || string(result[8:]) != command {
						t.Errorf("the result of %q is %q: %v", command, result, err)
					}
				}
			})
		}
		callers.Wait()
		if result, err := c.Call(t.Context(), nil); err != nil || binary.LittleEndian.Uint64(result) != 1001 {
			t.Errorf("the result of command 1001 is %x: %v", result, err)
		}
	})
}

// More than a window of calls passes a result of Send that the program has not taken.
func TestCallsBypassReceive(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		c.Send(t.Context(), []byte("first"))
		var callers sync.WaitGroup
		for range 1024 {
			callers.Go(func() {
				for range client.Window/1024 + 1 {
					if _, err := c.Call(t.Context(), nil); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
		last, _ := c.Send(t.Context(), []byte("last"))
		for _, want := range []client.Result{{Number: 1, Data: []byte("first")}, {Number: last, Data: []byte("last")}} {
			if r, err := c.Receive(t.Context()); err != nil || r.Number != want.Number || string(r.Data[8:]) != string(want.Data) {
				t.Errorf("got %v, want %v: %v", r, want, err)
			}
		}
	})
}

func TestResultOfACanceledCallGoesToNobody(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		s.Partition(1)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.Call(ctx, []byte("a"))
		wantError(t, err, context.DeadlineExceeded, "voters")
		s.Heal()
		if result, err := c.Call(t.Context(), []byte("b")); err != nil || string(result) != "\x02\x00\x00\x00\x00\x00\x00\x00b" {
			t.Errorf("%q, %v", result, err)
		}
		s.Partition(1)
		time.AfterFunc(time.Second, func() { c.Close() })
		_, err = c.Call(t.Context(), nil)
		wantError(t, err, client.ErrClosed, "")
		_, err = c.Receive(t.Context())
		wantError(t, err, client.ErrClosed, "")
	})
}

func TestCloseAcknowledgesResults(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		_, err := c.Call(t.Context(), []byte("a"))
		testenv.Must(t, err)
		before, began := s.host(1).Status().Applied, time.Now()
		c.Close()
		if took := time.Since(began); took != 0 {
			t.Errorf("Close took %v of simulated time", took)
		}
		synctest.Sleep(100 * time.Millisecond)
		if n := s.host(1).Status().Applied - before; n != 1 {
			t.Errorf("%d entries after Close, want the acknowledgement", n)
		}
	})
}

// The closed clients have received more than the 256 MiB that a service keeps. Over TCP, closing can reset a connection.
func TestClosedClientsLeaveNoResults(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ctx, o := testenv.Context(t), listen(t, openAlone(t), nil, replica.AllowAll)
	var oldest client.Session
	for range 280 {
		c := connect(ctx, t, o)
		_, err := c.Call(ctx, []byte(mediumResult))
		testenv.Must(t, err)
		oldest = cmp.Or(oldest, c.Session())
		c.Close()
	}
	if _, err := client.Retire(ctx, o, oldest); err != nil {
		t.Errorf("the first session was evicted: %v", err)
	}
}

func TestNumberOfAFailedCallTellsWhetherItWasSent(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		check := func(timeout time.Duration, number uint64, want error) error {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			r, err := c.CallNumbered(ctx, nil)
			if r.Number != number || !errors.Is(err, want) {
				t.Errorf("got the number %d and %v, want %d and %v", r.Number, err, number, want)
			}
			return err
		}
		if err := check(0, 0, context.DeadlineExceeded); err != context.DeadlineExceeded {
			t.Errorf("the error of the context is wrapped: %v", err)
		}
		s.Partition(1)
		check(3*time.Second, 1, context.DeadlineExceeded)
		check(time.Second, 0, context.DeadlineExceeded)
		s.Heal()
		check(time.Minute, 2, nil)
		s.Partition(1)
		time.Sleep(3 * time.Second)
		time.AfterFunc(time.Second, func() { c.Close() })
		check(time.Minute, 0, client.ErrClosed)
		s.Heal()
		if last, err := client.Retire(t.Context(), s.at("1"), c.Session()); last != 2 {
			t.Errorf("Retire returns %d, %v", last, err)
		}
	})
}

func TestSendDoesNotOvertakeACallInAnOutage(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.startAll()
		c := connect(t.Context(), t, s.at("1"))
		s.Partition(1)
		time.Sleep(3 * time.Second)
		go c.Call(t.Context(), nil)
		synctest.Wait()
		if number, err := c.Send(t.Context(), nil); number != 2 {
			t.Errorf("Send returns %d, %v", number, err)
		}
	})
}
