package spin

import (
	"io/fs"
	"os"
	"runtime"

	"stampede/internal/kernel/cgroup"
)

// Root is where CheckQuota finds proc and sys. Tests replace it.
var Root = os.DirFS("/")

// CheckQuota warns if a CPU quota is too low for a process that spins. warn takes arguments as package slog does.
func CheckQuota(warn func(message string, args ...any)) {
	checkQuota(Root, runtime.NumCPU(), warn)
}

func checkQuota(root fs.FS, cpus int, warn func(string, ...any)) {
	needed := min(2, cpus) // one core spins, and one runs the rest of the process
	if q := cgroup.ReadQuota(root); q.Cores > 0 && q.Cores < float64(needed) {
		warn("spinning can use up the CPU quota, and then the process stands still for the rest of each period: "+
			"raise or remove the quota (in Kubernetes resources.limits.cpu), or do not spin",
			"cores", q.Cores, "needed", needed, "period", q.Period, "file", "/"+q.File)
	}
}
