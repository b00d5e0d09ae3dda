package corosync

import (
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// suites gives the cluster that each suite of the conformance test needs.
var suites = map[string]shape{
	"one":    {1, 1, "two_node: 0"},
	"two":    {2, 2, "two_node: 1"},
	"device": {1, 2, "device {\n\t\tmodel: net\n\t\tvotes: 1\n\t\ttimeout: 600000\n\t}"},
	"three":  {3, 3, "two_node: 0"},
	"users":  {3, 3, "two_node: 0"},
}

func conformAll(t *testing.T, tries int, newLayer func(*testing.T) rig.Layer) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	t.Parallel()
	for suite, s := range suites {
		t.Run(suite, func(t *testing.T) {
			t.Parallel()
			l, program := newLayer(t), conform(t, asan)
			for try := 1; try < tries; try++ {
				c := newCluster(t, l, s)
				err := c.run(program, suite)
				if err == nil {
					return
				}
				testenv.LogFailedTry(t, try, tries, err)
				for _, h := range c.Hosts {
					h.PowerOff()
				}
			}
			testenv.Must(t, newCluster(t, l, s).run(program, suite))
		})
	}
}

func TestConformance(t *testing.T) {
	conformAll(t, 1, func(t *testing.T) rig.Layer { return stampede(t, asan) })
}

// The same binary passes on Corosync, so it tests the behaviour of the original. Now and then Corosync reports a
// healthy host as lost, which cannot be mended here, so it gets three tries. A wrong expectation fails each time.
func TestConformanceOfCorosync(t *testing.T) { conformAll(t, 3, original) }

// Programs that are killed, stopped or wrong, or call from several threads, harm nobody.
func TestHarm(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t)
	t.Parallel()
	for _, sanitize := range []string{asan, tsan} {
		t.Run(sanitize, func(t *testing.T) {
			t.Parallel()
			l, program := stampede(t, sanitize), conform(t, sanitize)
			c := newCluster(t, l, shape{1, 1, ""})
			testenv.Must(t, c.run(program, "threads"))
			if sanitize == asan {
				testenv.Must(t, c.run(program, "harm"))
			}
		})
	}
}
