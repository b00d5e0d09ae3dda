package spin

import (
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// Spinners that occupy the only P let a goroutine run that a channel, a timer or a descriptor wakes. The test counts
// the spinner's turns until then, which a busy machine does not increase.
func TestOtherGoroutinesRun(t *testing.T) {
	testenv.Real(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	c, timer, b, fd := make(chan struct{}, 1), time.NewTimer(time.Hour), []byte{0}, int(w.Fd())
	for name, cause := range map[string]struct{ wake, wait func() }{
		"channel":    {func() { c <- struct{}{} }, func() { <-c }},
		"timer":      {func() { timer.Reset(time.Microsecond) }, func() { <-timer.C }},
		"descriptor": {func() { syscall.Write(fd, []byte{0}) }, func() { r.Read(b) }},
	} {
		t.Run(name, func(t *testing.T) { checkTurns(t, cause.wake, cause.wait) })
		t.Run(name+", locked to a thread", func(t *testing.T) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			checkTurns(t, cause.wake, cause.wait)
		})
		t.Run(name+", beside another spinner", func(t *testing.T) {
			var wg sync.WaitGroup
			var ended atomic.Bool
			wg.Go(func() {
				for s := new(Spinner); !ended.Load(); {
					s.Yield()
				}
			})
			checkTurns(t, cause.wake, cause.wait)
			ended.Store(true)
			wg.Wait()
		})
	}
}

func checkTurns(t *testing.T, wake, wait func()) {
	// The runtime preempts after 10 ms, which are 100,000 turns or more. A parkInterval has at most 10,000.
	const limit = 20_000
	var s Spinner
	var ran atomic.Int64
	turns := make([]int, 31)
	go func() {
		for range turns {
			wait()
			ran.Add(1)
		}
	}()
	for i := range turns {
		runtime.Gosched() // the goroutine begins to wait
		for wake(); ran.Load() <= int64(i); turns[i]++ {
			s.Yield()
		}
	}
	slices.Sort(turns)
	if median := turns[len(turns)/2]; median > limit {
		t.Errorf("the goroutine ran after %d turns", median)
	}
	t.Log(turns)
}
