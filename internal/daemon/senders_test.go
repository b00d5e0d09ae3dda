package daemon

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
)

// sendInACrowd lets many goroutines send messages of all lengths with one handle. Some of them do not wait, or give up
// soon. It calls halfway when some messages were accepted, and returns their number when all goroutines have ended.
func sendInACrowd(t *testing.T, h *evs.Handle, to evs.Group, halfway func()) int {
	const goroutines, sendsEach = 60, 6
	payload := make([]byte, 300_000)
	var accepted atomic.Int64
	var wg sync.WaitGroup
	for k := range uint64(goroutines) {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(k, 0))
			for range sendsEach {
				size := []int{1, 64, 1350, 1350, 1350, 9000, 9000, 40_000, 40_000, len(payload)}[random.IntN(10)]
				ctx, cancel := context.WithCancel(t.Context())
				var err error
				switch random.IntN(6) {
				case 0:
					err = h.TryMcastGroups(evs.Agreed, []evs.Group{to}, payload[:size])
				case 1:
					go cancel()
					fallthrough
				default:
					err = h.McastGroups(ctx, evs.Agreed, []evs.Group{to}, payload[:size])
				}
				cancel()
				if err == nil && accepted.Add(1) == goroutines {
					halfway()
				}
				if err != nil && err != evs.ErrQueueFull && err != context.Canceled && !errors.Is(err, evs.ErrClosed) {
					t.Error(err)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("a sender was never woken")
	}
	return int(accepted.Load())
}

func TestEverySenderOfACrowdIsWoken(t *testing.T) {
	withBothTransports(t, func(t *testing.T, r *rig) {
		h := r.dial(evs.HandleOptions{})
		accepted := sendInACrowd(t, h, numberedGroup(0), func() {})
		must(t, h.Flush(testContext(t)))
		if taken := int(r.s.counters.Messages.Load()); taken != accepted {
			t.Errorf("%d messages were accepted, and the daemon has got %d", accepted, taken)
		}
		sendInACrowd(t, h, numberedGroup(0), func() { h.Close() })
	})
}
