package sim

import (
	"testing"

	"stampede/internal/testkit/testenv"
)

// TestWorldsWithReplicas runs the protocol of internal/replication on the real order and membership, with random faults.
func TestWorldsWithReplicas(t *testing.T) {
	testenv.NotShort(t)
	n := seedCount(30)
	totals := search(t, Search{First: *firstSeed, Seeds: n, Shape: Shape{Replicas: true}})
	t.Logf("%+v", totals)
	for _, what := range []string{"answers", "read_answers", "restores", "stray_answers", "session_answers", "followed_events", "alarms"} {
		if n >= 30 && !t.Failed() && totals.Coverage[what].Worlds == 0 {
			t.Errorf("there was not one world with %s", what)
		}
	}
}
