package replica

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

// On such a network, a commit takes longer than the initial timeout after which a replica calls for a new epoch.
func TestServiceBootstrapsAndAnswersIfEveryDatagramTakesThreeSeconds(t *testing.T) {
	testenv.NotShort(t)
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		o := Options{Name: "slow", InMemory: true, MinVersion: 1, MaxVersion: 1, Voters: []evs.ProcessorID{1, 2, 3}, Logger: slog.New(slog.DiscardHandler)}
		var handles []*evs.Handle
		for _, id := range o.Voters {
			config := c.Config(id)
			config.FailureTimeout = 30 * time.Second
			p, err := evs.New(config)
			testenv.Must(t, err)
			defer p.Close()
			testenv.Must(t, p.Start(ctx))
			h, err := p.Handle(evs.HandleOptions{})
			testenv.Must(t, err)
			handles = append(handles, h)
		}
		time.Sleep(5 * time.Second) // for the processors to meet
		c.Disturb(evstest.Faults{Delay: 3 * time.Second})
		var replicas []*Replica
		for _, h := range handles {
			m := &costlyMachine{ctx: ctx}
			r, err := Open(ctx, h, m, o)
			testenv.Must(t, err)
			defer r.Close()
			m.state = &r.machine.state
			replicas = append(replicas, r)
		}
		defer c.Disturb(evstest.Faults{})
		for _, r := range replicas {
			_, err := r.Do(ctx, nil)
			testenv.Must(t, err)
		}
	})
}
