package mutants

import (
	"bytes"
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/batch"
	"stampede/internal/testkit/testenv"
)

var (
	budget = flag.Int("budget", 500, "random worlds to try with a mutant if no known world fails")
	first  = flag.Int("seed", 1, "seed of the first of them")
)

// caught is a world that failed.
type caught struct{ world, class, text string }

// TestMutants checks that for each mutant a world or a test fails.
func TestMutants(t *testing.T) {
	long(t)
	list := mutants(t)
	programs := build(t, list)
	for _, m := range list {
		if m.harmless != "" {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			if m.caughtByTest(t, programs) || m.caughtByKnown(t, programs) {
				return
			}
			if c := m.look(t, programs); c != nil {
				t.Logf("no known world fails any more, but this one does: caught %s as %s\n%s", c.world, c.class, c.text)
			} else {
				t.Errorf("no scenario fails, and none of %[2]d random worlds from seed %[1]d on", *first, *budget)
			}
		})
	}
	t.Run("none", func(t *testing.T) {
		t.Parallel()
		knownWorldsPass(t, list, programs)
	})
}

// knownWorldsPass checks that the same random worlds pass without a mutant. The test of
// internal/sim checks the scenarios.
func knownWorldsPass(t *testing.T, list []*mutant, programs string) {
	none := new(mutant)
	passed := map[string]bool{}
	for _, m := range list {
		for _, k := range m.known {
			if !k.seed() || passed[k.world] {
				continue
			}
			passed[k.world] = true
			if c := none.runWorlds(t, programs, k.arguments()...); c != nil {
				t.Errorf("world %s fails without any mutant: %s: %s", c.world, c.class, c.text)
			}
		}
	}
}

// long skips a test that runs worlds with each mutant, unless long tests are wanted.
func long(t *testing.T) {
	testenv.Long(t)
	if batch.Invariants {
		t.Skip("takes hours with the race detector")
	}
}

// caughtByTest reports whether a test that is known to fail with the mutant does.
func (m *mutant) caughtByTest(t *testing.T, programs string) bool {
	for _, c := range m.known {
		if c.test == "" {
			continue
		}
		out, err := command(t, c.pkg, m.name, filepath.Join(programs, filepath.Base(c.pkg)+".test"), "-test.run", "^"+c.test+"$")
		if err != nil && bytes.Contains(out, []byte("--- FAIL: "+c.test)) {
			t.Logf("caught by %s of %s", c.test, c.pkg)
			return true
		}
		t.Errorf("%s of %s does not fail: %v\n%s", c.test, c.pkg, err, out)
	}
	return false
}

// caughtByKnown reports whether a world that is known to fail with the mutant does.
// The world of a seed changes when worlds are drawn in another way.
func (m *mutant) caughtByKnown(t *testing.T, programs string) bool {
	for i := range m.known {
		k := &m.known[i]
		if k.test != "" {
			continue
		}
		c := m.runWorlds(t, programs, k.arguments()...)
		if c == nil {
			t.Logf("%s does not fail any more", k.world)
			continue
		}
		if !k.allows(c.class) {
			t.Logf("%s fails as %s, not as %s: %s", k.world, c.class, strings.Join(k.classes, " or "), c.text)
			continue
		}
		t.Logf("caught %s as %s: %s", k.world, c.class, c.text)
		return true
	}
	return false
}

// look runs all scenarios and then random worlds until one fails.
func (m *mutant) look(t *testing.T, programs string) *caught {
	if c := m.runWorlds(t, programs, "-test.run", "^TestScenarios$"); c != nil {
		return c
	}
	return m.runWorlds(t, programs, randomWorlds(strconv.Itoa(*first), strconv.Itoa(*budget))...)
}

// failure matches what the tests of internal/sim print for a world that fails: its name, the
// class of the failure and a description.
var failure = regexp.MustCompile(`_test\.go:\d+: (scenarios/\S+\.sim|seed \d+)(?::\d+)?: (.+?), at [\dhmµn.]+s: (.*)`)

// runWorlds runs tests of internal/sim with the mutant, and returns the first world that fails, or nil.
func (m *mutant) runWorlds(t *testing.T, programs string, args ...string) *caught {
	t.Helper()
	out, err := command(t, "internal/sim", m.name, filepath.Join(programs, "sim.test"), args...)
	if err == nil {
		return nil
	}
	parts := failure.FindSubmatch(out)
	if parts == nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return &caught{string(parts[1]), string(parts[2]), string(parts[3])}
}

// command runs a program in a directory of the module, with a mutant or "".
func command(t *testing.T, dir, mutant, program string, args ...string) ([]byte, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute) // a mutant may run for ever
	defer cancel()
	c := exec.CommandContext(ctx, program, args...)
	c.Dir = root + dir
	c.Env = append(os.Environ(), "MUTANT="+mutant)
	return c.CombinedOutput()
}
