package mutants

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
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

// TestMutants checks that for each mutant a world or a test fails that passes without it.
func TestMutants(t *testing.T) {
	long(t)
	list := mutants(t)
	programs := &testPrograms{dir: build(t, list)}
	for _, m := range list {
		if m.harmless != "" {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			m.wantCaughtInRanges(t, programs)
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
}

// testPrograms are test binaries that contain all mutants.
type testPrograms struct {
	dir      string
	controls sync.Map // for each command line, a func() error that runs it once without a mutant
}

// run runs tests of a package with a mutant, and reports whether they fail. It returns an error if they also fail
// without the mutant, because their failure then says nothing about it.
func (p *testPrograms) run(t *testing.T, mutant, pkg string, args ...string) (out []byte, failed bool, err error) {
	program := filepath.Join(p.dir, filepath.Base(pkg)+".test")
	out, err = command(t, pkg, mutant, program, args...)
	if err == nil {
		return out, false, nil
	}
	line := pkg + " " + strings.Join(args, " ")
	control, _ := p.controls.LoadOrStore(line, sync.OnceValue(func() error {
		if out, err := command(t, pkg, "", program, args...); err != nil {
			return fmt.Errorf("%s also fails without a mutant: %w\n%s", line, err, out)
		}
		return nil
	}))
	return out, true, control.(func() error)()
}

func TestATestThatAlwaysFailsCatchesNoMutant(t *testing.T) {
	programs := &testPrograms{dir: t.TempDir()}
	testenv.Must(t, os.Symlink("/bin/sh", filepath.Join(programs.dir, "order.test")))
	for _, c := range []struct {
		script          string
		failed, invalid bool
	}{
		{"true", false, false},
		{`test -z "$MUTANT"`, true, false},
		{"false", true, true},
	} {
		for _, mutant := range []string{"first", "second"} { // the second shares the control run
			_, failed, err := programs.run(t, mutant, "./order", "-c", c.script)
			if failed != c.failed || (err != nil) != c.invalid {
				t.Errorf("%s, with the %s mutant: failed is %v, and the error %v", c.script, mutant, failed, err)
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

// caughtByTest reports whether a test that is known to fail with the mutant does. Each of them must.
func (m *mutant) caughtByTest(t *testing.T, programs *testPrograms) (caught bool) {
	for _, c := range m.known {
		if c.test == "" {
			continue
		}
		out, failed, err := programs.run(t, m.name, c.pkg, append([]string{"-test.failfast", "-test.run", "^" + c.test + "$"}, c.flags...)...)
		testenv.Must(t, err)
		if failed && bytes.Contains(out, []byte("--- FAIL: "+c.test)) {
			t.Logf("caught by %s of %s", c.test, c.pkg)
			caught = true
			continue
		}
		t.Errorf("%s of %s does not fail:\n%s", c.test, c.pkg, out)
	}
	return caught
}

// wantCaughtInRanges checks that random worlds find the mutant in each of its ranges of seeds, whatever else catches it.
// That shows that the generator still reaches the fault.
func (m *mutant) wantCaughtInRanges(t *testing.T, programs *testPrograms) {
	for _, k := range m.known {
		if !k.isRange() {
			continue
		}
		switch c := m.runWorlds(t, programs, k.arguments()...); {
		case c == nil:
			t.Errorf("none of the worlds %s fails", k.world)
		case !k.allows(c.class):
			t.Errorf("%s fails as %s, not as %s: %s", c.world, c.class, strings.Join(k.classes, " or "), c.text)
		default:
			t.Logf("caught %s as %s", c.world, c.class)
		}
	}
}

// caughtByKnown reports whether a world that is known to fail with the mutant does.
// The world of a seed changes when worlds are drawn in another way.
func (m *mutant) caughtByKnown(t *testing.T, programs *testPrograms) bool {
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
func (m *mutant) look(t *testing.T, programs *testPrograms) *caught {
	if c := m.runWorlds(t, programs, "-test.run", "^TestScenarios$"); c != nil {
		return c
	}
	return m.runWorlds(t, programs, randomWorlds(strconv.Itoa(*first), strconv.Itoa(*budget))...)
}

// failure matches what the tests of internal/sim print for a world that fails: its name, the
// class of the failure and a description.
var failure = regexp.MustCompile(`_test\.go:\d+: (scenarios/\S+\.sim|seed \d+)(?::\d+)?: (.+?), at [\dhmµn.]+s: (.*)`)

// runWorlds runs tests of internal/sim with the mutant, and returns the first world that fails, or nil.
func (m *mutant) runWorlds(t *testing.T, programs *testPrograms, args ...string) *caught {
	t.Helper()
	out, failed, err := programs.run(t, m.name, "./internal/sim", args...)
	testenv.Must(t, err)
	if !failed {
		return nil
	}
	parts := failure.FindSubmatch(out)
	if parts == nil {
		t.Fatalf("the tests fail, but name no world:\n%s", out)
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
