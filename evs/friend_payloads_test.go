package evs_test

import (
	"errors"
	"runtime"
	"testing"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/friend"
)

func TestCloseWaitsForReplicaThatUsesEvents(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		h := c.Handle(1)
		owned, err := friend.Of(h).TakeOver(t.Context(), nil)
		must(t, err)
		closed := make(chan error, 1)
		must(t, friend.Of(owned).UseEvents(nil, func([]evs.Event) error {
			go func() { closed <- h.Close() }()
			for range 10_000 { // synctest.Wait does not return while a goroutine waits for a mutex.
				runtime.Gosched()
			}
			if len(closed) > 0 {
				t.Error("Close has returned while events were in use")
			}
			return nil
		}))
		must(t, <-closed)
		err = friend.Of(owned).UseEvents(nil, func([]evs.Event) error { return errors.New("events of a closed handle were used") })
		if !errors.Is(err, evs.ErrClosed) {
			t.Errorf("%v, want ErrClosed", err)
		}
	})
}
