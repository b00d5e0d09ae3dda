package daemon

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

// A client with OverflowBlock that does not read makes its sender wait after about one share of the history. That must not
// depend on whether the messages share a datagram, or need many.
func TestMessagesOfAnyLengthToAPausedClientAreADebt(t *testing.T) {
	const history, sendQueue = 8 << 20, 128 << 10
	for _, size := range []int{100, 20_000} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				c := testConfig(t)
				c.Limits = evs.Limits{HistoryBytes: history, SendQueueBytes: sendQueue, MaxMessageBytes: 20_000}
				r := serve(t, startProcessor(t, c), ServerOptions{})
				r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock, SocketOnly: true})
				sender, payload := r.embeddedHandle(), make([]byte, size)
				var sent atomic.Int64
				go func() {
					for sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{group}, payload) == nil {
						sent.Add(int64(size))
					}
				}()
				time.Sleep(3 * time.Second)
				const share = history / 2
				const most = history/holdShare + share + sendQueue + share/2 // The last part is on its way before the first notice.
				if n := sent.Load(); n < share/2 || n > most {
					t.Errorf("%d bytes were sent before the sender had to wait, want %d to %d", n, share/2, most)
				}
			})
		})
	}
}

// The window of the sender alone is more than the limit of the client's queue would be without it.
func TestLongSendQueueToAPausedClientStopsNobodyElse(t *testing.T) {
	testenv.NotShort(t)
	bubble.Run(t, func(t *testing.T) {
		const history = 8 << 20
		c := testConfig(t)
		c.Limits = evs.Limits{HistoryBytes: history, SendQueueBytes: maxHeldHistories * history, MaxMessageBytes: 20_000}
		r := serve(t, startProcessor(t, c), ServerOptions{})
		paused := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock, SocketOnly: true})
		sender, payload := r.embeddedHandle(), make([]byte, 20_000)
		go func() {
			for sender.McastGroups(t.Context(), evs.Agreed, []evs.Group{group}, payload) == nil {
			}
		}()
		time.Sleep(3 * time.Second)
		for range 500 {
			must(t, sender.McastGroups(testContext(t), evs.Agreed, []evs.Group{{'x'}}, payload))
		}
		must(t, sender.Flush(testContext(t)))
		for range (maxHeldHistories + 1) * history / len(payload) {
			_, err := paused.Receive(testContext(t), make([]evs.Event, 1))
			must(t, err)
		}
	})
}

// The client floods its own group, and reads steadily on another goroutine. If the daemon saw its progress only in
// large steps, the client would look blocked, and reliefs would let its backlog grow.
func TestSlowClientWithARingDoesNotLookBlocked(t *testing.T) {
	testenv.NotShort(t)
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has rings")
	}
	const history, size = 8 << 20, 10_000
	bubble.Run(t, func(t *testing.T) {
		c := testConfig(t)
		c.Limits = evs.Limits{HistoryBytes: history, SendQueueBytes: 128 << 10, MaxMessageBytes: size}
		r := serve(t, startProcessor(t, c), ServerOptions{})
		client := r.dial(evs.HandleOptions{WhenFull: evs.OverflowBlock})
		var unread atomic.Int64
		go func() {
			for payload := make([]byte, size); client.McastJoined(t.Context(), evs.Agreed, payload) == nil; {
				unread.Add(size)
			}
		}()
		go func() {
			for range client.Events(t.Context()) {
				unread.Add(-size)
				time.Sleep(50 * time.Millisecond)
			}
		}()
		time.Sleep(3 * time.Second)
		before := unread.Load()
		time.Sleep(20 * time.Second)
		if after := unread.Load(); after > before+history/8 {
			t.Errorf("the backlog has grown from %d to %d bytes", before, after)
		}
	})
}
