package daemon

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/testkit/bubble"
	"stampede/wire"
)

// concurrentPort lets senders run the passes of a processor, as a real socket does.
type concurrentPort struct{ evs.Network }

func (concurrentPort) Concurrent() {}

// No time passes between these messages, so only the daemon can know whether they are a burst.
func TestOnlyLoneMessagesAreSentWithoutWakingTheLoop(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		config := testConfig(t)
		config.Network = concurrentPort{config.Network}
		r := serve(t, startProcessor(t, config), ServerOptions{})
		senderPasses := func() uint64 {
			time.Sleep(100 * time.Millisecond) // until the counters are published
			all := r.p.Metrics()
			return all[slices.IndexFunc(all, func(m evs.Metric) bool { return m.Name == "loop_sender_passes" })].Value
		}
		const count = 100
		for _, socketOnly := range []bool{false, true} {
			h, before := r.dial(evs.HandleOptions{SocketOnly: socketOnly}), senderPasses()
			for range count {
				send(t, h, 1)
				receive(t, h, 1)
				synctest.Wait()
			}
			if got := senderPasses() - before; got < count*9/10 {
				t.Errorf("socket only %v: the client's goroutine ran %d passes for %d round trips", socketOnly, got, count)
			}
			must(t, h.Close())
		}

		c := r.rawClient()
		c.hello(0)
		var burst []byte
		for range count {
			burst = ipc.AppendRequest(burst, &ipc.Request{Op: ipc.OpMcast, Groups: []wire.Group{wire.Group(group)}}, []byte("x"))
		}
		before := senderPasses()
		_, err := c.conn.Write(burst)
		must(t, err)
		if got := senderPasses() - before; got > 1 || r.s.counters.Messages.Load() != 3*count {
			t.Errorf("the client's goroutine ran %d passes for a burst, and %d messages were sent in all", got, r.s.counters.Messages.Load())
		}
	})
}
