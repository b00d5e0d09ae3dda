package client_test

import (
	"context"
	"iter"
	"strings"
	"testing"
	"time"

	"stampede/evs/replica/client"
	"stampede/internal/testkit/testenv"
)

// followed passes on the data of each event, and the text of the error.
func followed(t *testing.T, events iter.Seq2[client.Event, error]) (expect func(want string)) {
	got := make(chan string, 100)
	go func() {
		for e, err := range events {
			if err != nil {
				e.Data = []byte(err.Error())
			}
			got <- string(e.Data)
		}
	}()
	return func(want string) {
		t.Helper()
		if text := <-got; !strings.HasPrefix(text, want) {
			t.Fatalf("followed %.200q, want %q", text, want)
		}
	}
}

// overflow emits more events of the topic 'x' than keepBytes.
func (s *service) overflow(id int) {
	for range 12 {
		s.do(id, strings.Repeat("x", 100_000))
	}
}

const keepBytes = 512 << 10

// Heartbeats carry a follower past the events of other topics, so it can move after its last event was dropped.
func TestQuietTopic(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.options.KeepBytes = keepBytes
		s.startAll()
		expect := followed(t, client.Follow(t.Context(), s.at("1", "2"), client.Position{}, 'b', 'a'))
		s.do(2, "a1")
		expect("a1")
		s.overflow(2)
		time.Sleep(time.Second)
		s.Crash(1)
		s.do(2, "c", "b2")
		expect("b2")
		_, err := first(client.Follow(t.Context(), s.at("2"), client.Position{Event: 1}))
		wantError(t, err, client.ErrForgotten, "KeepBytes")
	})
}

// A follower of a rare topic restarts after its last event was dropped. It resumes at the position from Passed, or at
// that of its last error.
func TestFollowerOfARareTopicResumes(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.options.KeepBytes = keepBytes
		s.startAll()
		s.do(1, "a1")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var passed []client.Position
		var last client.Position
		o := s.at("1")
		o.Passed = func(at client.Position) { passed = append(passed, at) }
		for e, err := range client.Follow(ctx, o, client.Position{}, 'a') {
			if last = e.Position; err == nil {
				s.overflow(1)
			}
		}
		if n := len(passed); last.Event != 13 || n == 0 || n > 12 || passed[n-1] != last {
			t.Fatalf("the follower has ended at %+v, and passed %+v", last, passed)
		}
		s.do(1, "a2")
		followed(t, client.Follow(t.Context(), s.at("1"), last, 'a'))("a2")
		if e, err := first(client.Follow(t.Context(), client.Options{}, last)); err == nil || e.Position != last {
			t.Errorf("a follower that never connects ends at %+v: %v", e.Position, err)
		}
	})
}

func TestFollowerAheadWaits(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *service) {
		s.startAll()
		expect := followed(t, client.Follow(t.Context(), s.at("1"), client.Position{Event: 2}))
		time.Sleep(2 * time.Second)
		s.do(1, "a", "b", "c")
		expect("c")
	})
}

// A follower that hangs delays no command. It continues at a replica that keeps more, until none has its position.
func TestSlowFollower(t *testing.T) {
	simulate(t, 2, func(t *testing.T, s *service) {
		s.options.KeepBytes = keepBytes
		s.start(1, &echo{})
		s.options.KeepBytes = 4 * keepBytes
		s.start(2, &echo{})
		s.do(1, "a")
		var n uint64
		for e, err := range client.Follow(t.Context(), s.at("1", "2"), client.Position{}) {
			if err != nil {
				wantError(t, err, client.ErrForgotten, "no longer kept")
				break
			}
			if n++; e.Position.Event != n {
				t.Fatalf("event %d follows %d", e.Position.Event, n-1)
			}
			began := time.Now()
			switch n {
			case 13:
				s.overflow(1)
				s.overflow(1)
				fallthrough
			case 1:
				s.overflow(1)
				if took := time.Since(began); took > time.Second {
					t.Errorf("commands took %v of simulated time", took)
				}
				time.Sleep(6 * time.Second)
				if open := s.host(1).Stats().Connections + s.host(2).Stats().Connections; open != 0 {
					t.Errorf("%d connections are open", open)
				}
			}
		}
		if n < 13 {
			t.Errorf("%d events, though replica 2 had 13", n)
		}
	})
}

// The follower's replica falls behind, and is brought up to date by the others.
func TestFollowAcrossACatchUp(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.startAll()
		expect := followed(t, client.Follow(t.Context(), s.at("1"), client.Position{}, 'a'))
		s.do(2, "a1")
		expect("a1")
		s.Partition(1)
		s.do(2, "a2")
		s.Heal()
		expect("a2")
		s.Crash(1)
		s.do(2, "a3")
		s.start(1, &echo{})
		s.do(2, "a4")
		expect("a3")
		expect("a4")
	})
}

// A follower that has received a wrong event learns it at the next replica.
func TestReplicaEmitsDifferently(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *service) {
		s.start(1, &echo{faulty: true})
		s.start(2, &echo{})
		s.start(3, &echo{})
		s.do(2, "a")
		e, err := first(client.Follow(t.Context(), s.at("1"), client.Position{}))
		testenv.Must(t, err)
		expect := followed(t, client.Follow(t.Context(), s.at("1", "2", "3"), e.Position, 'a'))
		for s.host(1).Status().Problem == "" {
			s.do(2, "a")
		}
		expect(client.ErrConflict.Error())
	})
}
