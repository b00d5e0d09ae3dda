package evs_test

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// The limit would starve other tests, so a child process has it.
func TestNewNamesTheSettingsIfMemoryIsCapped(t *testing.T) {
	const isChild = "EVS_TEST_MEMORY_CAP"
	if os.Getenv(isChild) == "" {
		testenv.Real(t)
		if raceEnabled {
			t.Skip("the race detector needs more memory than the limit")
		}
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), isChild+"=1")
		testenv.Output(t, child)
		return
	}
	const limit = 512 << 20
	testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: limit, Max: limit}))
	for _, limits := range []evs.Limits{{HistoryBytes: limit}, {ReassemblyBytes: limit}} {
		_, err := evs.New(evs.Config{ID: 1, Bind: netip.MustParseAddrPort("127.0.0.1:0"), Insecure: true, Limits: limits})
		if !errors.Is(err, syscall.ENOMEM) || !strings.Contains(err.Error(), "HistoryBytes, ReassemblyBytes and SendQueueBytes") {
			t.Errorf("%+v: %v", limits, err)
		}
	}
}
