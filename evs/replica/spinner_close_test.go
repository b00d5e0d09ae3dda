package replica

import (
	"context"
	"errors"
	"runtime"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// Closing the handle would let the processor reuse the payloads that the polling goroutine still reads.
func TestHandleOfASpinningReplicaClosesOnlyAfterTheDelivery(t *testing.T) {
	for closer, end := range map[string]func(*Replica, *evs.Handle){
		"replica": func(r *Replica, _ *evs.Handle) { r.receive() },
		"program": func(_ *Replica, h *evs.Handle) { h.Close() },
	} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			h := c.Handle(1)
			owned, err := takeHandle(t.Context(), h, "s")
			testenv.Must(t, err)
			isClosed := func() bool {
				return errors.Is(h.TryMcastGroups(evs.Agreed, []evs.Group{owned.all}, []byte("x")), evs.ErrClosed)
			}
			r := &Replica{handle: owned}
			r.stopped, r.stop = context.WithCancel(t.Context())
			r.assemble(nil, new(origin), &Options{Spin: true})
			r.spinner.deliver = func([]evs.Event) error {
				r.stop()
				r.running.Go(func() { end(r, h) })
				for range 1000 { // Simulated time stands still while Close waits for a mutex, so Sleep would hang.
					runtime.Gosched()
				}
				if isClosed() {
					t.Errorf("the %s has closed the handle during the delivery", closer)
				}
				return nil
			}
			r.spinner.poll()
			r.running.Wait()
			if !isClosed() {
				t.Errorf("the %s has not closed the handle", closer)
			}
		})
	}
}
