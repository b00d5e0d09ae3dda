package replica

import (
	"fmt"
	"strings"
	"testing"

	"stampede/internal/replication"
)

// The service counts as stopped when the disks of most voters have not finished a write for some seconds, though all replicas are there.
func TestProgress(t *testing.T) {
	for _, c := range []struct {
		durable  [3]uint64
		upToDate string
		problem  string
	}{
		{[3]uint64{9, 9, 9}, "[1 2 3]", ""},
		{[3]uint64{9, 9, 4}, "[1 2]", ""},
		{[3]uint64{9, 4, 4}, "[1]", "2, 3 have not finished a write"},
		{[3]uint64{4, 4, 0}, "[]", "1, 2, 3 have not finished a write"},
	} {
		s := replication.Status{Epoch: 2, Ordered: 9, Committed: min(max(c.durable[0], c.durable[2]), c.durable[1]), Voters: []uint32{1, 2, 3}}
		for i, n := range c.durable {
			s.Replicas = append(s.Replicas, replication.ReplicaStatus{ID: uint32(i + 1), Voter: true, Present: true, Durable: n})
		}
		var p progress
		for range diskHangSeconds {
			if _, problem := p.judge(&s); problem != "" {
				t.Errorf("%v: too early: %s", c.durable, problem)
			}
			p.add(&s)
		}
		upToDate, problem := p.judge(&s)
		if fmt.Sprint(upToDate) != c.upToDate || !strings.Contains(problem, c.problem) || (problem == "") != (c.problem == "") {
			t.Errorf("%v: up to date are %v; %q", c.durable, upToDate, problem)
		}
	}
}
