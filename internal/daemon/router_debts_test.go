package daemon

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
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
				const most = history/holdShare + share + share/8 + sendQueue // An eighth is sent before a debt is announced.
				if n := sent.Load(); n < share/2 || n > most {
					t.Errorf("%d bytes were sent before the sender had to wait, want %d to %d", n, share/2, most)
				}
			})
		})
	}
}
