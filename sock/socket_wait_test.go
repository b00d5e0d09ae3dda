package sock

import (
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/batch"
)

// waits contains all ways of waiting that work on this machine.
var waits = []Config{
	{Bind: home4, Wait: Block},
	{Bind: home4, Wait: Spin},
	{Bind: home4, Wait: Adaptive},
	{Bind: home4, Kind: Portable},
}

// openBusyPolling opens a socket whose Wait polls the network card; nil = the
// system does not have this.
var openBusyPolling func(t *testing.T) *Socket

func eachWait(t *testing.T, f func(t *testing.T, s *Socket)) {
	for _, c := range waits {
		t.Run(c.Kind.String()+" "+c.Wait.String(), func(t *testing.T) { f(t, mustOpen(t, c)) })
	}
	if openBusyPolling != nil {
		t.Run("busy polling", func(t *testing.T) { f(t, openBusyPolling(t)) })
	}
}

func mustWait(t testing.TB, s *Socket, d time.Duration) {
	t.Helper()
	must(t, s.Wait(d))
}

// hang ends the test with all stacks if it hangs.
func hang(t *testing.T) func() bool {
	return time.AfterFunc(6*testPatience, func() { panic(t.Name() + " hangs") }).Stop
}

func TestWaitZeroDoesNotBlock(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		mustWait(t, s, 0)
		quiet(t, s)
		mustSend(t, s, batchOf(s.Local(), run(1, 10, 0)...))
		same(t, collect(t, s, 1), s.Local(), run(1, 10, 0))
	})
}

func TestWaitEndsWithTime(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		for start, n := time.Now(), 0; n < 3; n++ {
			mustWait(t, s, time.Millisecond) // early is allowed, never is not
			if s.Info().Wait == Spin && time.Since(start) < time.Millisecond {
				t.Error("a spinning wait has no reason to end early")
			}
		}
	})
}

func TestWaitEndsWithData(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		other := mustOpen(t, Config{Bind: home4})
		var senders sync.WaitGroup
		defer senders.Wait()
		for i := range 20 {
			want := run(1, 10+i, 0)
			senders.Wait()
			senders.Go(func() {
				if err := other.Send(batchOf(s.Local(), want...)); err != nil {
					t.Error(err)
				}
			})
			dst := make([]batch.Received, 1)
			for n := 0; n == 0; {
				mustWait(t, s, -1)
				var err error
				if n, err = s.Receive(dst); err != nil {
					t.Fatal(err)
				}
			}
			same(t, splitTrain(&dst[0]), other.Local(), want)
		}
	})
}

// A Wake before Wait has the same effect as one during it.
func TestWakeBefore(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		for range 3 {
			s.Wake()
			s.Wake()
			mustWait(t, s, -1)
		}
		if n := s.Stats().Wakes; n != 0 {
			t.Errorf("%d system calls to wake a loop that was awake", n)
		}
	})
}

// Several goroutines increase a counter and call Wake. The loop waits without a
// time limit each time. If one Wake were lost, it would hang.
func TestWakeLosesNothing(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		const producers, rounds = 4, 2000
		var produced atomic.Int64
		var all sync.WaitGroup
		for range producers {
			all.Go(func() {
				for range rounds {
					produced.Add(1)
					s.Wake()
				}
			})
		}
		for produced.Load() < producers*rounds {
			mustWait(t, s, -1)
		}
		all.Wait()
	})
}

// One goroutine waits for the loop each time. So its Wake finds the loop
// asleep, awake, and in between.
func TestWakePingPong(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		defer hang(t)()
		const rounds = 2000
		var asked, answered atomic.Int64
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			for i := int64(1); i <= rounds; i++ {
				asked.Store(i)
				s.Wake()
				for answered.Load() < i {
					runtime.Gosched()
				}
			}
		}()
		for answered.Load() < rounds {
			mustWait(t, s, -1)
			answered.Store(asked.Load())
		}
		<-gone
	})
}

func TestClosed(t *testing.T) {
	eachWait(t, func(t *testing.T, s *Socket) {
		var wakers sync.WaitGroup
		for range 4 {
			wakers.Go(func() {
				for range 1000 {
					s.Wake()
				}
			})
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		wakers.Wait()
		if err := s.Close(); err != nil {
			t.Errorf("closing again: %v", err)
		}
		if err := s.Send(batchOf(home4, run(1, 1, 0)...)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Send: %v", err)
		}
		if _, err := s.Receive(make([]batch.Received, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Receive: %v", err)
		}
		if err := s.Wait(-1); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Wait: %v", err)
		}
		s.Wake()
		s.Stats()
	})
}
