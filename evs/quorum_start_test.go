package evs_test

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// A Released event can reach a function of Serve while the processor still waits for its first configuration.
func TestQuorumKnownWaitsForTheFirstConfiguration(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var ps []*evs.Processor
		for id := range evs.ProcessorID(2) {
			config := c.Config(id + 1)
			config.Expect.Count, config.StartTogether = 2, true
			p, err := evs.New(config)
			must(t, err)
			t.Cleanup(func() { p.Close() })
			ps = append(ps, p)
		}
		h, err := ps[0].Handle(evs.HandleOptions{})
		must(t, err)
		go ps[0].Start(t.Context())
		time.AfterFunc(time.Second, func() { ps[1].Start(t.Context()) })
		time.AfterFunc(5*time.Second, func() { h.Close() })
		_, err = h.McastZeroCopy(t.Context(), evs.Agreed, []evs.Group{evs.GroupNamed("a")}, [][]byte{{1}})
		must(t, err)
		var answers []evs.Quorum
		err = h.Serve(t.Context(), func(events []evs.Event) error {
			for _, e := range events {
				if e.Kind == evs.Released || e.Kind == evs.QuorumKnown {
					q, err := h.Quorum(t.Context())
					if err != nil {
						return err
					}
					answers = append(answers, q)
				}
			}
			return nil
		})
		if len(answers) != 2 || answers[0] != (evs.Quorum{}) || !answers[1].Quorate {
			t.Errorf("got %d answers and %v, want the zero value and then a quorum: %+v", len(answers), err, answers)
		}
	})
}
