package rig

import (
	"os"
	"os/exec"
	"testing"

	"stampede/internal/testkit/testenv"
)

// The test binary of an example runs its program if this variable is set.
const asExample = "EXAMPLE_AS_PROGRAM"

// ExampleMain is the TestMain of an example whose tests call PrepareExample.
func ExampleMain(m *testing.M, main func()) {
	if os.Getenv(asExample) != "" {
		main()
		return
	}
	os.Exit(testenv.Run(m))
}

// PrepareExample gives a test its own directory and network, because the paths and ports of examples are fixed. It
// returns a function that starts the example there.
func PrepareExample(t *testing.T) (start func(args ...string) *Process) {
	testenv.NotShort(t)
	testenv.Namespace(t, "ip link set lo up")
	self, err := os.Executable()
	testenv.Must(t, err)
	t.Setenv(asExample, "1")
	t.Chdir(t.TempDir())
	return func(args ...string) *Process { return Spawn(t, exec.Command(self, args...)) }
}
