//go:build !race && !exported

package replica_test

import (
	"errors"
	"testing"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/proof/testenv"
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
		testenv.Retry(t, func() error { // on a slow host, periodic work adds to the count
			const commands = 300
			n := testing.AllocsPerRun(1, func() {
				for range commands {
					testenv.Must(t, give())
				}
			}) / commands
			if t.Logf("%s: %.2f allocations for a command", name, n); n >= 1 {
				return errors.New("want less than one")
			}
			return nil
		})
	}
}
