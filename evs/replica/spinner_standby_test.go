//go:build !exported

package replica

import (
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The test acts as a polling goroutine that is slow to take the handle after its recall. It recalls only once, so
// it would wait for ever if the standby took the handle again.
func TestRecalledStandbyLeavesTheHandleUntilTheNextTurn(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		h := c.Handle(1)
		time.Sleep(time.Second)
		for events := make([]evs.Event, evs.ServeBatch); ; { // this replica has no protocol to give them to
			if n, err := h.TryReceive(events); err != nil {
				t.Fatal(err)
			} else if n == 0 {
				break
			}
		}
		stopped, stop := context.WithCancel(t.Context())
		defer stop()
		s := newSpinner(&Replica{handle: h, stopped: stopped})
		go s.standBy()
		for turn := range 2 {
			if time.Sleep(10 * standbyInterval); len(s.receiving) == 0 {
				t.Fatalf("in turn %d the standby does not serve", turn)
			}
			(*s.recall.Load())()
			if time.Sleep(10 * standbyInterval); len(s.receiving) != 0 {
				t.Fatalf("in turn %d the standby serves after its recall", turn)
			}
			s.turns.Add(1)
		}
	})
}
