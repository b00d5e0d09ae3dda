package replica

import (
	"context"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// Closing the handle would let the processor reuse the payloads that the polling goroutine still reads.
func TestSpinningReplicaClosesItsHandleOnlyAfterTheDelivery(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		h, err := takeHandle(t.Context(), c.Handle(1), "s")
		testenv.Must(t, err)
		r := &Replica{handle: h}
		r.stopped, r.stop = context.WithCancel(t.Context())
		r.assemble(nil, new(origin), &Options{Spin: true})
		r.spinner.deliver = func([]evs.Event) error {
			r.running.Go(r.receive)
			r.stop()
			time.Sleep(time.Second)
			if err := h.Join(t.Context(), h.all); err != nil {
				t.Errorf("during the delivery, the handle returns %v", err)
			}
			return nil
		}
		r.spinner.poll()
		r.running.Wait()
		if h.Join(t.Context(), h.own) == nil {
			t.Error("the handle is still open")
		}
	})
}
