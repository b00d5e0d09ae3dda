package replica_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// Small windows make the network slow, so that the commands of both suppliers never stop waiting for their send queues.
func TestSnapshotReachesANewReplicaDuringAFlood(t *testing.T) {
	testenv.NotShort(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		open := func(id evs.ProcessorID) *replica.Replica {
			config := c.Config(id)
			config.Limits.WindowBytes = 100_000
			p, err := evs.New(config)
			testenv.Must(t, err)
			t.Cleanup(func() { p.Close() })
			h, err := p.Handle(evs.HandleOptions{})
			testenv.Must(t, err)
			testenv.Must(t, p.Start(t.Context()))
			r, err := replica.Open(t.Context(), h, nothing{counters{}}, replica.Options{Name: "flood", Voters: ids{1, 2}, Dir: t.TempDir()})
			testenv.Must(t, err)
			t.Cleanup(func() { r.Close() })
			return r
		}
		voters := []*replica.Replica{open(1), open(2)}
		c.Disturb(evstest.Faults{Delay: 5 * time.Millisecond})
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		var floods sync.WaitGroup
		defer floods.Wait()
		defer cancel()
		for _, r := range voters {
			floods.Go(func() {
				s := r.NewStream()
				for command := make([]byte, 60_000); ctx.Err() == nil; {
					s.Send(ctx, command)
				}
			})
		}
		time.Sleep(2 * time.Second)
		testenv.Must(t, open(3).Read(ctx, func() {}))
	})
}
