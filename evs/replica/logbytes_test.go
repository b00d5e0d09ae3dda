package replica_test

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/evs/evstest"
	"stampede/evs/replica"
)

func TestLogBytesDecidesWhenASnapshotIsTaken(t *testing.T) {
	for logBytes, want := range map[int64]bool{0: false, 1: true} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			dir := t.TempDir()
			r := openAt(t, c, 1, replica.Options{Voters: ids{1}, Dir: dir, LogBytes: logBytes})
			for n := range 50 {
				countA(t, r, strconv.Itoa(n+1))
				time.Sleep(time.Millisecond)
			}
			r.Close()
			files, _ := os.ReadDir(dir)
			later := false
			for _, f := range files {
				index, _ := strconv.Atoi(strings.TrimPrefix(f.Name(), "snapshot-"))
				later = later || index > 1
			}
			if later != want {
				t.Errorf("with LogBytes %d, the directory has %v", logBytes, files)
			}
		})
	}
}
