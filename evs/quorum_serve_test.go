package evs_test

import (
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

// The host pauses in the function of Serve, which then asks for the quorum. Nobody sends a message.
func TestServeLearnsWhenTheQuorumIsKnownAgain(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*evstest.Cluster)
		votes int
	}{
		"all pause": {func(c *evstest.Cluster) { c.Pause(time.Second, 1, 2) }, 3},
		"cut off":   {func(c *evstest.Cluster) { c.Partition(3) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				p := startThree(t, c, nil)[2]
				served, err := p.Handle(evs.HandleOptions{})
				must(t, err)
				asked, err := p.Handle(evs.HandleOptions{})
				must(t, err)
				time.AfterFunc(5*time.Second, func() { served.Close() })
				var answers []evs.Quorum
				err = served.Serve(t.Context(), func(events []evs.Event) error {
					for _, e := range events {
						if answers == nil {
							test.fault(c)
							time.Sleep(time.Second)
						} else if e.Kind != evs.QuorumKnown {
							continue
						}
						q, err := asked.Quorum(t.Context())
						if err != nil {
							return err
						}
						answers = append(answers, q)
					}
					return nil
				})
				if len(answers) != 2 || answers[0] != (evs.Quorum{}) || answers[1].Votes != test.votes {
					t.Errorf("got %+v and %v, want the zero value and then %d votes", answers, err, test.votes)
				}
			})
		})
	}
}
