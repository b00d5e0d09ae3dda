// Package cgroup reads the CPU quota of this process from Linux's control groups, of version 1 or 2.
package cgroup

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

// Quota is a limit of CPU time. A group that has used it up stands still until the period ends.
type Quota struct {
	Cores  float64 // CPU time that the group may use, divided by Period; 0 = no limit
	Period time.Duration
	File   string // path of the file that sets the limit, relative to the root
}

// ReadQuota returns the strictest limit among the cgroups of this process and those above them. In a container the path
// in /proc may not be mounted; the root of the mount is the container's group then.
func ReadQuota(root fs.FS) (strictest Quota) {
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3) // id, controllers, path
		if len(parts) < 3 {
			continue
		}
		var mounts []string
		switch controllers := parts[1]; {
		case parts[0] == "0" && controllers == "": // version 2
			mounts = []string{"sys/fs/cgroup", "sys/fs/cgroup/unified"}
		case slices.Contains(strings.Split(controllers, ","), "cpu"):
			mounts = []string{"sys/fs/cgroup/cpu", "sys/fs/cgroup/" + controllers}
		}
		for _, mount := range mounts {
			for dir := path.Join(mount, path.Join("/", parts[2])); len(dir) >= len(mount); dir = path.Dir(dir) {
				if q := quotaOf(root, dir); q.Cores > 0 && (strictest.Cores == 0 || q.Cores < strictest.Cores) {
					strictest = q
				}
			}
		}
	}
	return strictest
}

// quotaOf reads the limit of one cgroup.
func quotaOf(root fs.FS, dir string) Quota {
	file := dir + "/cpu.max" // "max 100000" or "150000 100000", in µs
	text := read(root, file)
	if text == "" {
		file = dir + "/cpu.cfs_quota_us" // -1 is no limit
		text = read(root, file) + " " + read(root, dir+"/cpu.cfs_period_us")
	}
	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return Quota{}
	}
	return Quota{float64(quota) / float64(period), time.Duration(period) * time.Microsecond, file}
}

// read returns the contents of a file, or "" if it cannot be read.
func read(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, name)
	return string(b)
}
