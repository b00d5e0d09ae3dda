package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica/client"
	"stampede/internal/replication/port"
	"stampede/internal/testkit/testenv"
)

// traffic counts what a client does on its connections.
type traffic struct {
	dials, writes atomic.Int64
}

type watchedConn struct {
	net.Conn
	*traffic
}

func (c watchedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// watchedReader starts the service with round trips of 2 ms. A query that is a duration takes that long.
func watchedReader(s *service) (*client.Reader, *traffic) {
	s.query = func(m *echo, query []byte) func(io.Writer) error {
		d, err := time.ParseDuration(string(query))
		if err != nil {
			return m.query(query)
		}
		return func(io.Writer) error {
			select {
			case <-time.After(d):
			case <-s.t.Context().Done():
			}
			return nil
		}
	}
	s.startAll()
	s.do(1, "a")
	s.Disturb(evstest.Faults{Delay: time.Millisecond})
	seen := new(traffic)
	o := s.at("1")
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		seen.dials.Add(1)
		c, err := s.dial(ctx, address)
		return watchedConn{c, seen}, err
	}
	return newReader(s.t, o), seen
}

// together calls f for 0 to n-1 concurrently, and returns how long that takes.
func together(n int, f func(int)) time.Duration {
	began := time.Now()
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
	return time.Since(began)
}

func queryWithin(r *client.Reader, limit time.Duration, query string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := r.Query(ctx, []byte(query), io.Discard)
	return err
}

func withWatchedReader(t *testing.T, f func(*testing.T, *client.Reader, *traffic)) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, seen := watchedReader(s)
		f(t, r, seen)
	})
}

func TestQueriesShareRoundTripsAndFailAlone(t *testing.T) {
	withWatchedReader(t, func(t *testing.T, r *client.Reader, seen *traffic) {
		took := together(1000, func(i int) {
			switch i % 20 {
			case 0:
				wantError(t, queryWithin(r, time.Hour, "x"), client.ErrDenied, "invalid syntax")
			case 1:
				wantError(t, queryWithin(r, time.Millisecond, ""), context.DeadlineExceeded, "")
			default:
				wantAnswer(t, r, strconv.Itoa(i), strings.Repeat("1", i))
			}
		})
		if took > 30*time.Millisecond || seen.dials.Load() > 16 || seen.writes.Load() > 150 {
			t.Errorf("%v, %d connections and %d writes", took, seen.dials.Load(), seen.writes.Load())
		}
	})
}

func TestLoneCallerLeavesItsConnectionOpenUnlessTheQueryHangs(t *testing.T) {
	withWatchedReader(t, func(t *testing.T, r *client.Reader, seen *traffic) {
		for i, query := range []string{"100ms", "1h"} {
			wantAnswer(t, r, "", "1")
			wantError(t, queryWithin(r, 10*time.Millisecond, query), context.DeadlineExceeded, "")
			time.Sleep(time.Second)
			wantAnswer(t, r, "2", "11")
			if n := seen.dials.Load(); n != int64(1+i) {
				t.Errorf("%d connections after a query of %s", n, query)
			}
		}
	})
}

// The connections can answer about 300 of these queries a second, and get 1,000.
func TestOverloadedReaderKeepsAnswering(t *testing.T) {
	withWatchedReader(t, func(t *testing.T, r *client.Reader, seen *traffic) {
		var answered atomic.Int64
		together(2000, func(i int) {
			time.Sleep(time.Duration(i) * time.Millisecond)
			if i%200 == 0 { // a patient caller is not starved
				if err := queryWithin(r, time.Second, "50ms"); err != nil {
					t.Error(err)
				}
			} else if queryWithin(r, 200*time.Millisecond, "50ms") == nil && i >= 1000 {
				answered.Add(1)
			}
		})
		if answered.Load() < 200 || seen.dials.Load() > 16 {
			t.Errorf("%d answers in the last second, and %d connections", answered.Load(), seen.dials.Load())
		}
	})
}

func TestSlowQueriesAndCallersHoldUpNoOthers(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		r, _ := watchedReader(s)
		together(500, func(i int) {
			switch began := time.Now(); {
			case i%100 == 1:
				wantAnswer(t, r, "2s", "")
			case i%10 == 0:
				size := []int{1, port.BufferBytes, 100_000, 200_000}[i/10%4]
				w := &hookWriter{before: func() { time.Sleep(300 * time.Millisecond) }}
				if _, err := r.Query(t.Context(), []byte(strconv.Itoa(size)), w); err != nil || w.Len() != size {
					t.Errorf("%d of %d bytes: %v", w.Len(), size, err)
				}
			default:
				wantAnswer(t, r, "", "1")
				if took := time.Since(began); took > 150*time.Millisecond {
					t.Errorf("a short query takes %v", took)
				}
			}
		})
	})
}

func TestIdleReadersGiveWay(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.options.MaxConnections = 4
		r, seen := watchedReader(s)
		together(50, func(int) {
			for range 20 {
				wantAnswer(t, r, "", "1")
			}
		})
		if n := seen.dials.Load(); n > 30 {
			t.Errorf("%d connections at a full replica", n)
		}
		took := together(3, func(int) { connect(t.Context(), t, s.at("1")) })
		took += together(3, func(int) { wantAnswer(t, newReader(t, s.at("1")), "", "1") })
		if took > 2*time.Second {
			t.Errorf("new clients wait for %v", took)
		}
		wantAnswer(t, r, "", "1")
		connect(t.Context(), t, s.at("1"))
		wantError(t, queryWithin(r, 2*time.Second, ""), context.DeadlineExceeded, "4 connections")
	})
}

func TestReaderConnectsAlthoughEachCallerLeavesEarlier(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.query = (*echo).query
		s.startAll()
		r := newReader(t, client.Options{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			select {
			case <-time.After(2 * time.Second):
				return s.dial(ctx, "1")
			case <-ctx.Done():
				return nil, errors.New("cancelled")
			}
		}})
		wantError(t, queryWithin(r, 100*time.Millisecond, ""), context.DeadlineExceeded, "")
		time.Sleep(2 * time.Second)
		testenv.Must(t, queryWithin(r, 100*time.Millisecond, ""))
	})
}
