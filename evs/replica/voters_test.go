package replica_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
)

type ids = []evs.ProcessorID

// Changes at the same time all take effect, at one replica or at several.
func TestConcurrentChanges(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 6)
		defer end()
		var wg sync.WaitGroup
		change := func(at int, add, remove ids) {
			wg.Go(func() {
				if err := rs[at].ChangeVoters(t.Context(), add, remove); err != nil {
					t.Error(err)
				}
			})
		}
		change(1, ids{4}, nil)
		change(1, ids{5}, nil)
		change(6, ids{6}, nil)
		change(2, nil, ids{2})
		wg.Wait()
		countA(t, rs[3], "2")
		if got := fmt.Sprint(rs[3].Status().Voters); got != "[1 3 4 5 6]" {
			t.Errorf("the voters are %s", got)
		}
	})
}

func TestRefusedChanges(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 4)
		defer end()
		time.Sleep(time.Second)
		rs[3].Close() // the processors stay, and so does the epoch in which these replicas have caught up
		rs[4].Close()
		for _, x := range []struct {
			add, remove ids
			want        string
		}{
			{ids{44}, ids{3}, "processor 44 runs no replica"},
			{ids{4}, nil, "processor 4 runs no replica"},
			{nil, ids{33}, "processor 33 does not vote"},
			{nil, ids{2}, "no replica is ready on 3"},
			{nil, ids{1, 2, 3}, "at least one voter"},
			{ids{0}, nil, "0 is not the ID"},
		} {
			if err := rs[1].ChangeVoters(t.Context(), x.add, x.remove); err == nil || !strings.Contains(err.Error(), x.want) {
				t.Errorf("add %v, remove %v: %v", x.add, x.remove, err)
			}
		}
		s, err := replica.ChangeVotersOf(t.Context(), c.Handle(9), "counters", 2, nil, ids{3})
		if err != nil || fmt.Sprint(s.Voters) != "[1 2]" {
			t.Errorf("the voters are %v: %v", s.Voters, err)
		}
	})
}
