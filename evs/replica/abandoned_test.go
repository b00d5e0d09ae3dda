package replica_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// Callers at a replica that is cut off stop waiting. When it is back, their commands do not follow later ones, and new commands have room.
func TestAbandonedCommand(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [4]*replica.Replica
		var states [4]counters
		for id := 1; id <= 3; id++ {
			states[id] = counters{}
			var err error
			rs[id], err = replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), states[id], replica.Options{Name: "c", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
			if err != nil {
				t.Fatal(err)
			}
			defer rs[id].Close()
		}
		count(t, rs[1], "1")
		c.Partition(1)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		late := make([]byte, 60<<10)
		var wg sync.WaitGroup
		unknown := make(chan error, 30)
		for range cap(unknown) {
			wg.Go(func() {
				if _, err := rs[1].Do(ctx, late); errors.Is(err, replica.ErrUnknown) {
					unknown <- err
				}
			})
		}
		wg.Wait()
		if len(unknown) == 0 {
			t.Error("the replica has given no command to the service")
		}
		count(t, rs[2], "2")
		time.Sleep(time.Minute)
		c.Heal()
		count(t, rs[1], "3")
		if err := rs[1].Read(t.Context(), func() {
			if n := states[1][string(late)]; n > 0 {
				t.Errorf("%d commands take effect a minute late", n)
			}
		}); err != nil {
			t.Error(err)
		}
	})
}
