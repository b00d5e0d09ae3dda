package sim

import (
	"testing"

	"stampede/internal/testkit/testenv"
)

// TestWorldsWithDifferingVoters runs more of these worlds than the ordinary search draws.
func TestWorldsWithDifferingVoters(t *testing.T) {
	testenv.OnRequest(t)
	for i := range uint64(seedCount(10)) {
		search(t, Search{First: (*firstSeed+i)*50 + 36, Seeds: 1})
	}
}
