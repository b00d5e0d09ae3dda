package evs_test

import (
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
