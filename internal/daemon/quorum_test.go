package daemon

import (
	"fmt"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/bubble"
)

func TestQuorumThroughTheDaemon(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		h := r.dial(evs.HandleOptions{})
		nextRegular := func() *evs.ConfigChange {
			for e, err := range h.Events(testContext(t)) {
				must(t, err)
				if e.Kind == evs.Regular {
					return e.Config
				}
			}
			return nil
		}
		if _, err := h.Quorum(testContext(t)); err == nil || !strings.Contains(err.Error(), "set expect") {
			t.Errorf("without expected processors: %v", err)
		}
		if c := nextRegular(); c.Counted || c.Quorate {
			t.Errorf("without expected processors: %+v", c)
		}
		for _, expected := range []int{1, 2} {
			must(t, r.p.SetExpected(evs.Expected{Count: expected}))
			c := nextRegular()
			want := evs.Quorum{Config: c.ID, Quorate: expected == 1, Votes: 1, Needed: expected, Total: expected}
			if got, err := h.Quorum(testContext(t)); got != want || err != nil || !c.Counted || c.Quorate != want.Quorate {
				t.Errorf("got %+v, %v after %+v; want %+v", got, err, c, want)
			}
		}
	})
}

// The daemon is alone, and has had a majority. Half of the votes are enough for the probe, but not for the metric.
func TestProbeAndMetricFollowTheVotes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := newRig(t, ServerOptions{})
		for _, c := range []struct{ expected, code, quorate int }{{0, 200, 0}, {1, 200, 1}, {2, 200, 0}, {3, 503, 0}, {1, 200, 1}} {
			must(t, r.p.SetExpected(evs.Expected{Count: c.expected}))
			if a := r.s.get(t, "/majorityz"); a.Code != c.code {
				t.Errorf("one of %d: %d %s", c.expected, a.Code, a.Body)
			}
			metrics := r.s.get(t, "/metrics").Body.String()
			if strings.Contains(metrics, fmt.Sprintf("\nstampede_quorate %d\n", c.quorate)) != (c.expected > 0) {
				t.Errorf("one of %d:\n%s", c.expected, metrics)
			}
		}
	})
}
