package evs_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func TestJoinAndLeaveInServeDoNotWaitForBlockedJoin(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		orders := evs.GroupNamed("orders")
		h := c.Handle(1, orders)
		joined := make(chan error, 1)
		h.Serve(t.Context(), func([]evs.Event) error {
			for h.TryMcastGroups(evs.Agreed, []evs.Group{evs.GroupNamed("bulk")}, []byte("x")) == nil {
			}
			go func() {
				joined <- errors.Join(h.Join(t.Context(), evs.GroupNamed("a")), h.Join(t.Context(), evs.GroupNamed("b")))
			}()
			synctest.Wait()
			if err := h.Leave(t.Context(), orders); err != evs.ErrWouldBlock {
				t.Errorf("Leave: %v, want ErrWouldBlock", err)
			}
			if err := h.Join(t.Context(), evs.GroupNamed("c")); err != evs.ErrWouldBlock {
				t.Errorf("Join: %v, want ErrWouldBlock", err)
			}
			return io.EOF
		})
		testenv.Must(t, <-joined)
		testenv.Must(t, h.Leave(t.Context(), orders))
	})
}
