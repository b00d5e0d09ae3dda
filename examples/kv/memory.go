package main

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// The process needs 2.5 times the memory of its data. The rest is for the log since the last snapshot, the values that
// a snapshot still has to write, and garbage. Go would let the garbage grow as large as all the others together.

const (
	// leastNeed is what the process may take even with little data, in bytes.
	leastNeed = 160 << 20
	// outsideHeap is about how many bytes Go does not count: the program itself, and the buffers of the processor.
	outsideHeap = 48 << 20
)

// containerLimit returns the lowest memory limit among the cgroups of this process and those above them, in bytes, or
// math.MaxInt64. In a container, the root of the mount may be the container's cgroup.
func containerLimit(root fs.FS) int64 {
	lowest := int64(math.MaxInt64)
	cgroups, _ := fs.ReadFile(root, "proc/self/cgroup") // only Linux has it
	for line := range strings.Lines(string(cgroups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(line, ":")
		file, limits := map[string]string{"": "memory.max", "memory": "memory.limit_in_bytes"}[controllers] // version 2 and 1
		for dir := path.Join("/", group); limits; dir, limits = path.Dir(dir), dir != "/" {
			text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", controllers, dir, file))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
				lowest = min(lowest, n)
			}
		}
	}
	return lowest
}

// limitHeap makes Go collect garbage before the process needs more than it should. The data exceeds s.memory if other
// replicas have a higher limit. GOMEMLIMIT takes precedence.
func (s *server) limitHeap(data int64) {
	need := max(leastNeed, min(max(s.memory, data), math.MaxInt64/4)/2*5) + s.unsent.Load()
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(outsideHeap/2, min(need, s.container)-outsideHeap))
	}
}

// checkMemory notes whether the data has passed its limit, and returns its size.
func (s *server) checkMemory() (data int64) {
	s.written.Store(0)
	s.replica.Peek(func() {
		data = s.store.bytes
		s.full.Store(data+s.held.Load() > s.memory)
	})
	return data
}
