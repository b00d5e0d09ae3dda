package daemon

import (
	"strings"
	"testing"

	"stampede/evs"
)

func TestQuorumThroughTheDaemon(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		h := r.dial(evs.HandleOptions{})
		if _, err := h.Quorum(testContext(t)); err == nil || !strings.Contains(err.Error(), "set expect") {
			t.Errorf("without expected processors: %v", err)
		}
		for _, expected := range []int{1, 2} {
			must(t, r.p.SetExpected(evs.Expected{Count: expected}))
			want := evs.Quorum{Config: r.p.Configuration().ID, Quorate: expected == 1, Votes: 1, Needed: expected}
			if got, err := h.Quorum(testContext(t)); got != want || err != nil {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		}
	})
}
