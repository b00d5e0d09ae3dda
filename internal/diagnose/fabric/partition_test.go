package fabric

import (
	"fmt"
	"testing"
)

func TestOnlyNewlyLostPathsSplitTheHosts(t *testing.T) {
	all := []Host{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}
	tested := func(n int, cut func(from, to int) bool) *Result {
		r := newResult(make([]HostResult, n))
		for from := range n {
			r.Hosts[from].Name = all[from].Name
			for to := range n {
				if from != to && !cut(from, to) {
					r.add(UnicastShort, from, to, Link{Sent: 1, Received: 1})
				}
			}
		}
		return r
	}
	nothing := func(int, int) bool { return false }
	healthy := tested(4, nothing)
	for name, c := range map[string]struct {
		before, now *Result
		want        string
	}{
		"healthy":       {healthy, healthy, "[[0 1 2 3]]"},
		"old fault":     {tested(4, touches(1)), tested(4, touches(1)), "[[0 1 2 3]]"},
		"repaired":      {tested(4, touches(1)), healthy, "[[0 1 2 3]]"},
		"cable":         {healthy, tested(4, touches(0)), "[[0] [1 2 3]]"},
		"absent":        {healthy, tested(3, nothing), "[[0 1 2] [3]]"},
		"one direction": {healthy, tested(4, func(_, to int) bool { return to == 2 }), "[[0 1 3] [2]]"},
		"uplink":        {healthy, tested(4, func(from, to int) bool { return from/2 != to/2 }), "[[0 1] [2 3]]"},
		"one pair":      {healthy, tested(4, func(from, to int) bool { return from+to == 1 }), "[[0] [1] [2 3]]"},
	} {
		if got := fmt.Sprint(groupByLostPaths(all, c.before, c.now)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
