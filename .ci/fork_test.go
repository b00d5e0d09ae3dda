package ci

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// root leads from this package's directory, where its tests run, to the module's.
const root = ".."

// After make module, a fork builds with a module path of its own, and passes the tests of the module's structure. It is
// still compared with the releases, which have the old path.
func TestFork(t *testing.T) {
	fork := t.TempDir()
	run(t, root, "git", "clone", "-q", ".", fork)
	run(t, fork, "make", "module", "MODULE=example.com/owner/stampede")
	vetModules(t, fork, append([]string{"."}, nested...))
	// This runs in the background, where it may get little CPU time. So only this test's own timeout applies.
	run(t, fork, "go", "test", "-count=1", "-timeout=0", "./internal/suites/archtest")
	run(t, fork, "go", "run", "./internal/sim/search", "-time", "1h", "-only", "sparse/none/all/1s")
	wantBrokenAPIFound(t, fork)
}

// wantBrokenAPIFound renames an exported method in a clone. The check of the last release's API must report that, and
// nothing else.
func wantBrokenAPIFound(t *testing.T, clone string) {
	run(t, clone, "sed", "-i", "s/) Chaos(/) Havoc(/", "evs/evstest/faults.go")
	cmd := exec.Command("go", "test", "-count=1", "-timeout=0", "./internal/suites/compat", "-run", "^TestRelease$/^exported_Go_API$")
	cmd.Dir = clone
	cmd.Env = append(os.Environ(), testenv.LongTests+"=1")
	out, err := cmd.CombinedOutput()
	var changes []string
	for line := range strings.Lines(string(out)) {
		if _, change, found := strings.Cut(line, "may not compile any more: "); found {
			changes = append(changes, strings.TrimSpace(change))
		}
	}
	if want := []string{"./evs/evstest.(*Cluster).Chaos: removed"}; err == nil || !slices.Equal(changes, want) {
		t.Errorf("the check of the API ends with %v, and finds %q, want %q:\n%s", err, changes, want, out)
	}
}

// run runs a command in a directory, and returns its standard output without the last newline.
func run(t *testing.T, dir string, command ...string) string {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = dir
	return strings.TrimSuffix(testenv.Output(t, cmd), "\n")
}
