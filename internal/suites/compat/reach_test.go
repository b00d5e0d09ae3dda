package compat

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/internal/testkit/rig"
)

// testReach lets both versions test the network between them.
func (r *release) testReach(t *testing.T) {
	network := fmt.Sprintf("127.%d.%d", 2+rand.IntN(250), rand.IntN(250))
	a, b := network+".1:7400", network+".2:7400"
	check := func(program, own string) *rig.Process {
		return start(t, program, "check", "--reach", "--shift", "10000", "--for", "30s", "--expect", "2", "--bind", own, "--peers", a+","+b)
	}
	for _, p := range []*rig.Process{check(r.older, a), check(r.newer, b)} {
		p.Await(t, "(2 hosts hear each other)")
	}
}
