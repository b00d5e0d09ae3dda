//go:build !race

package replica_test

import (
	"testing"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// The simulated network allocates, so this test needs real sockets. It counts for both replicas together. The race
// detector would make sync.Pool drop values.
func TestLoneCommandAllocatesNothing(t *testing.T) {
	c := newCluster(t, 2, replica.Options{Voters: []evs.ProcessorID{1, 2}, MinVersion: 1, MaxVersion: 1})
	c.machine = func() replica.Machine { return mirror{counters{}} }
	for _, s := range c.sites {
		s.start()
	}
	c.sites[0].do("ready", "ready")
	r, ctx, command := c.sites[0].r, testContext(t), make([]byte, 64)
	s := r.NewStream()
	for name, give := range map[string]func() error{
		"Do": func() error { _, err := r.Do(ctx, command); return err },
		"Stream": func() error {
			s.Send(ctx, command)
			_, err := s.Receive(ctx)
			return err
		},
	} {
		// Periodic work and new blocks allocate during some commands, and during more of them on a busy host.
		const wanted, limit = 50, 10_000
		commands, clean, sum := 0, 0, 0.
		for ; clean < wanted && commands < limit; commands++ {
			n := testing.AllocsPerRun(1, func() { testenv.Must(t, give()) })
			if sum += n; n == 0 {
				clean++
			}
		}
		if t.Logf("%s: %.2f allocations on average, %d commands", name, sum/float64(commands), commands); clean < wanted {
			t.Errorf("only %d of them have allocated nothing", clean)
		}
	}
}
