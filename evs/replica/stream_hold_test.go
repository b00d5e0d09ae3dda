package replica_test

import (
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// A program takes one result, sends a command, and never receives again.
func TestHeldCommandOfAStreamNeedsNoFurtherReceive(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, err := replica.Open(t.Context(), c.Handle(1), counters{}, alone(t.TempDir()))
		testenv.Must(t, err)
		defer r.Close()
		s := r.NewStream()
		for round := range uint64(3) {
			r.WhileDiskIsBusy(func() {
				sendTimes(t, s, 1, "a")
				time.Sleep(time.Second)
				sendTimes(t, s, 2, "a") // one batch
			})
			for range 2 {
				_, err = s.Receive(t.Context())
				testenv.Must(t, err)
			}
			sendTimes(t, s, 1, "a")
			held := s.Submitted()
			time.Sleep(2 * time.Millisecond)
			if sent := 4 * (round + 1); s.Submitted() != sent || round > 0 && held == sent {
				t.Fatalf("of %d commands, %d were submitted at once, and %d after the hold", sent, held, s.Submitted())
			}
			for range 2 {
				_, err = s.Receive(t.Context())
				testenv.Must(t, err)
			}
		}
	})
}
