package compat

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// testReach lets both versions test the network between them.
func (r *release) testReach(t *testing.T) {
	network := 1 + rand.IntN(250)
	a, b := fmt.Sprintf("127.79.%d.1:7400", network), fmt.Sprintf("127.79.%d.2:7400", network)
	check := func(program, own string) *process {
		return start(t, program, "check", "--reach", "--shift", "10000", "--for", "30s", "--expect", "2", "--bind", own, "--peers", a+","+b)
	}
	for _, p := range []*process{check(r.older, a), check(r.newer, b)} {
		p.await(t, "(2 hosts hear each other)")
	}
}
