package main

import (
	"fmt"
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

// processBytes returns the memory that the process needs for so many bytes of data.
func processBytes(data int64) int64 { return max(leastNeed, min(data, math.MaxInt64/4)/2*5) }

// limitHeap makes Go collect garbage before the process needs more than it should. The data exceeds s.memory if other
// replicas have a higher limit. GOMEMLIMIT takes precedence.
func (s *server) limitHeap(data int64) {
	need := processBytes(max(s.memory, data)) + s.unsent.Load()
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

// adviseMemory returns which -memory the data needs, with a quarter to spare. It returns "" while the limit or the
// last advice is enough. A replica can be full from its start, because older versions counted less for the same data.
func (s *server) adviseMemory(data int64) string {
	if data <= max(s.memory, s.advised) {
		return ""
	}
	s.advised = data + data/4
	return fmt.Sprintf("the data has %d bytes and the limit is %d, so commands that add data get OOM: "+
		"start with -memory %d, in a host or container with at least %d MiB",
		data, s.memory, s.advised, processBytes(s.advised)>>20+1)
}
