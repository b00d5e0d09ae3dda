package evs_test

import (
	"slices"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The sequencer may keep the stamp of an UNORDERED message for a millisecond, but not while Flush waits for it.
func TestFlushAfterUnorderedTakesOneRoundTrip(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const delay, calls = 100 * time.Microsecond, 500
		handles := []*evs.Handle{c.Handle(1), c.Handle(2), c.Handle(3)}
		c.Disturb(evstest.Faults{Delay: delay})
		time.Sleep(2 * time.Second)
		began := time.Now()
		for i := range calls {
			h := handles[i%len(handles)] // A sole sender would become the sequencer.
			must(t, h.McastGroups(t.Context(), evs.Unordered, []evs.Group{testGroup}, []byte("x")))
			must(t, h.Flush(t.Context()))
		}
		if took := time.Since(began) / calls; took > 3*delay {
			t.Errorf("a Flush takes %v of simulated time", took)
		}
	})
}

func TestFlushAfterSeveralUnorderedTakesOneRoundTrip(t *testing.T) {
	for _, delay := range []time.Duration{200 * time.Microsecond, 500 * time.Microsecond, 2 * time.Millisecond} {
		for _, messages := range []int{2, 3, 4, 7} {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				handles := []*evs.Handle{c.Handle(1), c.Handle(2), c.Handle(3)}
				c.Disturb(evstest.Faults{Delay: delay})
				time.Sleep(time.Second)
				send := func(h *evs.Handle) { must(t, h.McastGroups(t.Context(), evs.Unordered, []evs.Group{testGroup}, nil)) }
				var times []time.Duration
				for range 80 {
					send(handles[1])
					for range messages {
						time.Sleep(60 * time.Microsecond)
						send(handles[1])
						send(handles[2])
					}
					began := time.Now()
					must(t, handles[2].Flush(t.Context()))
					times = append(times, time.Since(began))
				}
				slices.Sort(times)
				if median := times[len(times)/2]; median > 2*delay+300*time.Microsecond {
					t.Errorf("delay %v: a Flush after %d messages takes %v of simulated time", delay, messages, median)
				}
			})
		}
	}
}
