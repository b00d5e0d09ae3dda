package testenv

import "testing"

// Allocations returns how often the second call of a function allocates. prepare returns that function, with a new state
// each time.
//
// The runtime allocates for itself now and then. For example, it makes the cache of a type assertion at a random call.
// So the result is the least of several counts. An allocation of the function itself recurs with each new state.
func Allocations(prepare func() func()) float64 {
	const maxCounts = 5
	least := testing.AllocsPerRun(1, prepare())
	for counts := 1; least > 0 && counts < maxCounts; counts++ {
		least = min(least, testing.AllocsPerRun(1, prepare()))
	}
	return least
}
