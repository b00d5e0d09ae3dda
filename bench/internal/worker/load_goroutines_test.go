package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// gatedHandle is a handle whose sends wait for a result from the test.
type gatedHandle struct {
	Handle // nil; for the methods that no test calls

	results chan error // once it is closed, all sends succeed
	mu      sync.Mutex
	calls   int
	sent    [][]byte
}

func (h *gatedHandle) McastJoined(ctx context.Context, _ evs.Guarantee, iov ...[]byte) error {
	h.mu.Lock()
	h.calls++
	h.mu.Unlock()
	select {
	case err := <-h.results:
		h.mu.Lock()
		defer h.mu.Unlock()
		h.sent = append(h.sent, slices.Concat(iov...))
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startGoroutines starts a flood whose time is already over, so that it ends soon after enough messages. It returns
// when all goroutines wait in a send.
func startGoroutines(t *testing.T, goroutines int, enough uint64) (h *gatedHandle, done chan error) {
	h = &gatedHandle{results: make(chan error)}
	l := NewLoad(h, &Assignment{Host: 1, Plan: Plan{Workload: Workload{Senders: 1, Clients: 1, Size: 64, Goroutines: goroutines}}})
	done = make(chan error)
	go func() { done <- l.send(t.Context(), &Schedule{Start: Now(), End: Now(), Enough: enough}) }()
	synctest.Wait()
	if h.calls != goroutines {
		t.Errorf("%d of %d goroutines send at the same time", h.calls, goroutines)
	}
	return h, done
}

func TestGoroutinesSendDistinctMessagesBeforeOneMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const enough = 1001
		h, done := startGoroutines(t, 50, enough)
		close(h.results)
		testenv.Must(t, <-done)
		count := len(h.sent) - 1
		sequences := map[uint64]bool{}
		for _, message := range h.sent[:count] {
			sequences[beginning(message)] = true
		}
		if count < enough || len(sequences) != count || !slices.Equal(h.sent[count], newMarker(64, uint64(count))) {
			t.Errorf("%d messages with %d sequence numbers, and then %x", count, len(sequences), h.sent[count])
		}
	})
}

func TestErrorOfOneGoroutineEndsAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, done := startGoroutines(t, 5, 0)
		h.results <- evs.ErrClosed
		if err := <-done; !errors.Is(err, evs.ErrClosed) {
			t.Errorf("the flood has ended with %v", err)
		}
	})
}
