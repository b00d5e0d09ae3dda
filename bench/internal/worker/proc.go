package worker

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// cpuWait returns how long the threads of this process were ready to run and had no CPU, in ns. It is the second field
// of schedstat (Documentation/scheduler/sched-stats.rst), and 0 where the kernel has none.
func cpuWait() (ns int64) {
	const dir = "/proc/self/task"
	threads, _ := os.ReadDir(dir)
	for _, thread := range threads {
		var ran, waited int64
		text, _ := os.ReadFile(filepath.Join(dir, thread.Name(), "schedstat")) // the thread may have ended
		fmt.Sscan(string(text), &ran, &waited)
		ns += waited
	}
	return ns
}

// fileSystem returns the type of the file system of a directory, or "" if it is not known. See proc_pid_mountinfo(5).
func fileSystem(dir string) (name string) {
	f, err := os.Open(dir)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", f.Fd()))
	_, rest, _ := strings.Cut(string(info), "mnt_id:\t")
	mount, _, _ := strings.Cut(rest, "\n")
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		if _, source, _ := strings.Cut(line, " - "); strings.HasPrefix(line, mount+" ") {
			name, _, _ = strings.Cut(source, " ")
		}
	}
	return name
}
