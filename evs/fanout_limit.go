package evs

import "time"

// A new host learns all groups of its cluster in one pass, and sends no heartbeat meanwhile. If that takes longer than
// the failure timeout, the others exclude it. No join is refused for that reason, but the log tells of it in time.

// timePerMembership is how long a new host takes for each member of each group. BenchmarkNewHost of package groups
// measures most of it; the rest is for a process that must first get its memory from the kernel.
const timePerMembership = 1500 * time.Nanosecond

// checkGroupLimit warns once if the cluster has more than half of the groups that a new host can learn within the failure
// timeout. The loop calls it between begin and end.
func (f *fanout) checkGroupLimit(failureTimeout time.Duration, log *logger) {
	memberships, limit := f.table.Memberships(), int(failureTimeout/timePerMembership)
	if f.warnedOfGroups || memberships <= limit/2 {
		return
	}
	f.warnedOfGroups = true
	log.warn("the cluster has many groups", "groups", memberships, "limit", limit, "detect", failureTimeout,
		"advice", "above the limit, a host that joins can be excluded while it learns the groups. Raise detect (Config.FailureTimeout in Go, token in corosync.conf) "+
			"at all hosts, which raises the limit in proportion, or join fewer groups. A group counts once for each handle in it")
}
