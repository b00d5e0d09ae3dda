package evs_test

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// withWaitingMessages runs a test with a handle for which n short messages wait. Message i consists of the byte i.
// Messages to another group stand between some of them.
func withWaitingMessages(t *testing.T, n int, test func(t *testing.T, sender, h *evs.Handle)) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		sender, p := startPair(t, c, func(config *evs.Config) {
			config.Limits.MaxMessageBytes = 16 << 10
			config.Limits.HistoryBytes = 8 << 20
		})
		h := openTopics(t, p, evs.HandleOptions{}, topic(0))
		for i := range n {
			testenv.Must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{topic(0)}, numberedPayload(i)))
			if i/100%2 == 1 {
				testenv.Must(t, sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{topic(1)}, []byte("other")))
			}
		}
		time.Sleep(time.Second)
		test(t, sender, h)
	})
}

func numberedPayload(i int) []byte { return bytes.Repeat([]byte{byte(i)}, i%7*5) }

func TestEventsReadsNothingAheadAndCountsEachCall(t *testing.T) {
	const n = 1000
	withWaitingMessages(t, n, func(t *testing.T, _, h *evs.Handle) {
		var payloads [][]byte
		var events, calls uint64
		buf := make([]evs.Event, 3)
		for len(payloads) < n {
			for e, err := range h.Events(t.Context()) {
				testenv.Must(t, err)
				events++
				calls++
				if e.Kind == evs.Deliver {
					payloads = append(payloads, e.Payload)
				}
				if len(payloads) == n || events%13 == 0 {
					break
				}
			}
			if s := h.Stats(); s.Events != events || s.Batches != calls {
				t.Fatalf("Stats counts %d events in %d batches, want %d in %d", s.Events, s.Batches, events, calls)
			}
			count, err := h.TryReceive(buf)
			testenv.Must(t, err)
			for _, e := range buf[:count] {
				payloads = append(payloads, append(make([]byte, 0, len(e.Payload)), e.Payload...))
			}
			events += uint64(count)
			calls += uint64(min(count, 1))
		}
		for i, payload := range payloads {
			if !bytes.Equal(payload, numberedPayload(i)) || cap(payload) != len(payload) {
				t.Fatalf("payload %d is %v, with capacity %d", i, payload, cap(payload))
			}
		}
	})
}

// A payload that shared its allocation with others would keep them in memory.
func TestEventsAllocatesEachPayloadByItself(t *testing.T) {
	withWaitingMessages(t, 1000, func(t *testing.T, _, h *evs.Handle) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		count, nonEmpty := 0, uint64(0)
		for e, err := range h.Events(t.Context()) {
			testenv.Must(t, err)
			nonEmpty += uint64(min(len(e.Payload), 1))
			count++
			if count == 1000 {
				break
			}
		}
		runtime.ReadMemStats(&after)
		if allocations := after.Mallocs - before.Mallocs; allocations < nonEmpty {
			t.Errorf("%d payloads have taken %d allocations", nonEmpty, allocations)
		}
	})
}

func TestEventsEndsAtCloseAlthoughMessagesAreFetched(t *testing.T) {
	withWaitingMessages(t, 100, func(t *testing.T, _, h *evs.Handle) {
		count := 0
		for _, err := range h.Events(t.Context()) {
			if closed := count >= 10; closed != errors.Is(err, evs.ErrClosed) {
				t.Fatalf("after %d events, the error is %v", count, err)
			}
			count++
			if count == 10 {
				h.Close()
			}
		}
	})
}

// Senders wait for the handle all the time, but it is not stalled.
func TestSlowLoopWithEventsIsNotClosed(t *testing.T) {
	withWaitingMessages(t, 100, func(t *testing.T, sender, h *evs.Handle) {
		go func() {
			payload := make([]byte, 1000)
			for range 30_000 { // more than the history and the queues take
				if sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{topic(0)}, payload) != nil {
					return
				}
			}
		}()
		count := 0
		for _, err := range h.Events(t.Context()) {
			testenv.Must(t, err)
			time.Sleep(5 * time.Second)
			count++
			if count == 12 {
				break
			}
		}
	})
}
