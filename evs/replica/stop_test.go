package replica_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// thousands is a later version of counters, in which a command counts a thousand times.
type thousands struct{ counters }

func (c thousands) Apply(name []byte) []byte {
	c.counters[string(name)] += 999
	return c.counters.Apply(name)
}

// StopAll ends all replicas after the same command, so that a version with other rules begins with equal states.
func TestStopAll(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [4]*replica.Replica
		dir := t.TempDir()
		open := func(id int, m replica.Machine) {
			var err error
			rs[id], err = replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), m,
				replica.Options{Name: "c", Voters: []evs.ProcessorID{1, 2, 3}, Dir: fmt.Sprint(dir, "/", id)})
			if err != nil {
				t.Fatal(err)
			}
		}
		for id := 1; id <= 3; id++ {
			open(id, counters{})
		}
		count(t, rs[1], "1")
		var callers sync.WaitGroup
		for id := 1; id <= 3; id++ {
			for range 5 {
				callers.Go(func() {
					for err := error(nil); err == nil; {
						_, err = rs[id].Do(t.Context(), []byte("apples"))
					}
				})
			}
		}
		time.Sleep(20 * time.Millisecond)
		ended, err := replica.StopAllOf(t.Context(), c.Handle(2), "c", 1, 3)
		if err != nil || len(ended) != 3 {
			t.Fatalf("%v, %+v", err, ended)
		}
		callers.Wait()
		for id := 1; id <= 3; id++ {
			if err := rs[id].Wait(t.Context()); !errors.Is(err, replica.ErrStopped) || !errors.Is(err, replica.ErrClosed) {
				t.Errorf("replica %d ends with %v", id, err)
			}
			if ended[id-1].Snapshot != ended[0].Snapshot {
				t.Errorf("the snapshots are %+v", ended)
			}
			rs[id].Close()
		}

		var states [4]counters
		for id := 1; id <= 3; id++ {
			states[id] = counters{}
			open(id, thousands{states[id]})
			defer rs[id].Close()
		}
		if _, err := rs[1].Do(t.Context(), []byte("apples")); err != nil {
			t.Fatal(err)
		}
		for id := 1; id <= 3; id++ {
			if err := rs[id].Read(t.Context(), func() {
				if !maps.Equal(states[id], states[1]) || states[id]["apples"] < 1001 {
					t.Errorf("replica %d has %v, replica 1 has %v", id, states[id], states[1])
				}
			}); err != nil {
				t.Error(err)
			}
		}
	})
}

// A service that keeps its data in memory is not stopped: it would lose them.
func TestStopAllInMemory(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r, err := replica.Open(t.Context(), c.Handle(1), counters{}, alone(""))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		count(t, r, "1")
		if _, err := replica.StopAllOf(t.Context(), c.Handle(1), "counters", 1, 1); err == nil || !strings.Contains(err.Error(), "in memory only") {
			t.Errorf("the service is asked to stop: %v", err)
		}
		count(t, r, "2")
	})
}
