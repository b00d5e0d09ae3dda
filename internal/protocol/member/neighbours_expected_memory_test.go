package member

import (
	"math"
	"testing"

	"stampede/wire"
)

// A peer can claim any number of voters in each Join, so the work must not grow with that number.
func TestComparingWithAnotherNumberOfVotersAllocatesNothing(t *testing.T) {
	own, claimed := expectationOf(Voters{Count: 3}), wire.Note{Expected: math.MaxUint16}
	allocations := testing.AllocsPerRun(10, func() {
		if haveSameVoters(own, claimed) {
			t.Error("the settings count as the same")
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
