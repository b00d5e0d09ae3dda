//go:build !exported

package replica

import (
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The polling goroutine is delayed after its recall, and the standby tries to serve again meanwhile. Nobody would
// recall it a second time.
func TestStandbyDoesNotServeAgainAfterItsRecall(t *testing.T) {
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
		go s.serve()
		time.Sleep(standbyInterval)
		recall := *s.recall.Load()
		s.recall.Store(new(context.CancelFunc(func() {
			recall()
			time.Sleep(standbyInterval)
			go s.serve()
			if time.Sleep(standbyInterval); len(s.receiving) != 0 {
				t.Error("the standby serves after its recall")
			}
			stop()
		})))
		s.poll()
	})
}
