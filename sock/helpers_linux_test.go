package sock

import (
	"os"
	"testing"
)

func openFiles(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	return len(list)
}

// homeHost is used by no other package. At 127.0.0.1, their tests still send to the ports of processors that have ended.
const homeHost = "127.0.83.1"
