package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// The daemon has a descriptor for the connection, but none for the event socket. That passes when other programs end.
func TestDaemonWithoutDescriptorsIsTemporary(t *testing.T) {
	testenv.Real(t)
	socket := filepath.Join(t.TempDir(), "s")
	pid := start(t, "daemon", socket).Process.Pid
	var limit unix.Rlimit
	for free := 0; free < 2; limit.Max++ { // A socket pair needs two more.
		if _, err := os.Lstat(fmt.Sprintf("/proc/%d/fd/%d", pid, limit.Max)); err != nil {
			free++
		}
	}
	limit.Cur = limit.Max
	must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &limit, nil))
	if _, err := evs.Dial(testContext(t), socket, evs.HandleOptions{}); !evs.Temporary(err) {
		t.Errorf("Dial returns %v, which is not temporary", err)
	}
}
