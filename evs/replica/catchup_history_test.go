package replica_test

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

// A service in memory loses its last copies while replica 1 still fetches the state.
func TestCatchingUpEndsWhenAServiceBeginsAgain(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [4]*replica.Replica
		start := func(ids ...evs.ProcessorID) {
			for _, id := range ids {
				r := openAt(t, c, id, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}, LogBytes: 100_000})
				t.Cleanup(func() { r.Close() })
				rs[id] = r
			}
		}
		start(1, 2, 3)
		doNumbered(t, rs[1], 10_000)
		countA(t, rs[1], "1")
		rs[1].Close()
		start(1)
		for rs[1].Status().ReceivedBytes == 0 {
			time.Sleep(50 * time.Microsecond)
		}
		rs[2].Close()
		rs[3].Close()
		start(2, 3)
		countA(t, rs[1], "1")
		time.Sleep(time.Second)
		if s := rs[1].Status(); s.CatchingUp {
			t.Errorf("the replica has applied %d of %d entries, and still catches up", s.Applied, s.Last)
		}
	})
}
