package testenv

import (
	"os"
	"testing"
)

// PostponeReal names the environment variable that, set to 1, makes Real skip its test. CI sets it while compilers and
// simulations use all cores, and afterwards runs exactly the tests that were skipped.
const PostponeReal = "POSTPONE_REAL_TESTS"

// postponeReal applies only to this process: nobody would run the tests that a child process has skipped.
var postponeReal = os.Getenv(PostponeReal) == "1"

func init() { os.Unsetenv(PostponeReal) }

// Real marks a test that runs against the wall clock, because its subject is the kernel, spinning or another process.
// Call it before the test does any work. A subtest or a helper may call it, too.
func Real(t testing.TB) {
	t.Helper()
	if postponeReal {
		t.Skip("runs in real time, and " + PostponeReal + "=1")
	}
}
