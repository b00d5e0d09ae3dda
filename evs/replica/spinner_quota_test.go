package replica_test

import (
	"io/fs"
	"log/slog"
	"strings"
	"testing"
	"testing/fstest"

	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/spin"
)

func TestWarningOfACPUQuotaReachesTheLoggerOfASpinningReplica(t *testing.T) {
	defer func(root fs.FS) { spin.Root = root }(spin.Root)
	spin.Root = fstest.MapFS{
		"proc/self/cgroup":      {Data: []byte("0::/\n")},
		"sys/fs/cgroup/cpu.max": {Data: []byte("50000 100000\n")},
	}
	for _, spins := range []bool{false, true} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			var log strings.Builder
			o := replica.Options{Spin: spins, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			openVoters(t, c, o, counters{})[0].Close()
			if strings.Contains(log.String(), "CPU quota") != spins {
				t.Errorf("with Spin: %v, the log is %q", spins, &log)
			}
		})
	}
}
