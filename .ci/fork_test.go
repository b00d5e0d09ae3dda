package ci

import (
	"os/exec"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// root leads from this package's directory, where its tests run, to the module's.
const root = ".."

// After make module, a fork builds with a module path of its own, and passes the tests of the module's structure.
func TestFork(t *testing.T) {
	fork := t.TempDir()
	run(t, root, "git", "clone", "-q", ".", fork)
	run(t, fork, "make", "module", "MODULE=example.com/owner/stampede")
	vetModules(t, fork, append([]string{"."}, nested...))
	// This runs in the background, where it may get little CPU time. So only this test's own timeout applies.
	run(t, fork, "go", "test", "-count=1", "-timeout=0", "./internal/suites/archtest")
}

// run runs a command in a directory, and returns its standard output without the last newline.
func run(t *testing.T, dir string, command ...string) string {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = dir
	return strings.TrimSuffix(testenv.Output(t, cmd), "\n")
}
