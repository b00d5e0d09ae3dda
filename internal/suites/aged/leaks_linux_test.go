package aged

import (
	"fmt"
	"os"
	"runtime/pprof"
	"strings"
)

// reportLeakedGoroutines prints the goroutines that wait for something which nobody can reach any more, and returns an exit
// status. It must be called after all tests. The profile sees only those in real time, but a bubble reports its own leaks.
func reportLeakedGoroutines() (status int) {
	var stacks strings.Builder
	leaked := pprof.Lookup("goroutineleak")
	err := leaked.WriteTo(&stacks, 1) // Only this call makes the collector look for leaks.
	if err == nil && leaked.Count() == 0 {
		return 0
	}
	fmt.Fprintf(os.Stderr, "FAIL: the tests have leaked goroutines (error: %v)\n%s", err, &stacks)
	return 1
}
