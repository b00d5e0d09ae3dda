package replica_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// The test in the package comment.
func TestPartition(t *testing.T) {
	options := replica.Options{Name: "counters", Voters: []evs.ProcessorID{1, 2, 3}}
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [4]*replica.Replica
		for id := 1; id <= 3; id++ {
			rs[id], _ = replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), counters{}, replica.OrInMemory(options))
			defer rs[id].Close()
		}
		rs[3].Do(t.Context(), []byte("apples"))
		c.Partition(3)
		if count, err := rs[1].Do(t.Context(), []byte("apples")); err != nil || string(count) != "2" {
			t.Errorf("%q, %v", count, err)
		}
		c.Heal()
		c.Crash(1)
		rs[1].Close()
		rs[1], _ = replica.Open(t.Context(), c.Handle(1), counters{}, replica.OrInMemory(options))
		if count, err := rs[1].Do(t.Context(), []byte("apples")); err != nil || string(count) != "3" {
			t.Errorf("%q, %v", count, err)
		}
	})
}

// The commands of clients do not wait for each other.
func TestManyClients(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		release := make(chan struct{})
		m := wrong{counters{}, func([]byte) []byte { <-release; return nil }}
		r, err := replica.Open(t.Context(), c.Handle(1), m, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1}})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		var clients [50]replica.ClientID
		for i := range clients {
			if clients[i], err = r.NewClient(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var wg sync.WaitGroup
		for _, id := range clients {
			wg.Go(func() {
				if _, err := r.DoAs(t.Context(), id, 1, []byte("a")); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(time.Second)
		if s := r.Status(); s.Committed-s.Applied != uint64(len(clients)) {
			t.Errorf("%d commands are under way, want %d", s.Committed-s.Applied, len(clients))
		}
		close(release)
		wg.Wait()
	})
}

// A replica that has ended by itself does not hold up the others, even if its program does not close it.
func TestEndedReplicaIsNotClosed(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "counters", Voters: []evs.ProcessorID{1, 2, 3}}
		open := func(id evs.ProcessorID, m replica.Machine) *replica.Replica {
			r, err := replica.Open(t.Context(), c.Handle(id), m, replica.OrInMemory(o))
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		broken := open(1, wrong{counters{}, func([]byte) []byte { panic("oh") }})
		defer broken.Close()
		defer open(2, counters{}).Close()
		r := open(3, counters{})
		defer r.Close()
		long := make([]byte, 1<<19)
		for i := range 100 { // more than the history of a processor
			if n, err := r.Do(t.Context(), long); err != nil || string(n) != strconv.Itoa(i+1) {
				t.Fatalf("command %d: %q, %v", i, n, err)
			}
		}
		ended(t, broken, "panicked")
	})
}

// openCounters opens n replicas of a service on the first processors. 1, 2 and 3 are its voters, and it has done a
// command. The replicas are listed by processor, from 1. end closes them.
func openCounters(t *testing.T, c *evstest.Cluster, n int) (rs []*replica.Replica, end func()) {
	rs = make([]*replica.Replica, n+1)
	for id := 1; id <= n; id++ {
		r, err := replica.Open(t.Context(), c.Handle(evs.ProcessorID(id)), counters{}, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
		if err != nil {
			t.Fatal(err)
		}
		rs[id] = r
	}
	if _, err := rs[1].Do(t.Context(), []byte("a")); err != nil {
		t.Fatal(err)
	}
	return rs, func() {
		for _, r := range slices.Backward(rs[1:]) {
			r.Close()
		}
	}
}

// openAt opens a replica of the service "counters" on a processor.
func openAt(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, o replica.Options) *replica.Replica {
	t.Helper()
	o.Name = "counters"
	r, err := replica.Open(t.Context(), c.Handle(id), counters{}, replica.OrInMemory(o))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// countA lets the service count an "a". The result must be want.
func countA(t *testing.T, r *replica.Replica, want string) {
	t.Helper()
	if got, err := r.Do(t.Context(), []byte("a")); err != nil || string(got) != want {
		t.Fatalf("%q, %v, want %s", got, err, want)
	}
}

// Many reads at once share a few questions. All of them are answered, even if the service does nothing else and a voter is missing.
func TestManyReads(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 3)
		defer end()
		c.Crash(3)
		time.Sleep(5 * time.Second)
		var wg sync.WaitGroup
		began := time.Now()
		for range 20 {
			wg.Go(func() {
				if err := rs[1].Read(t.Context(), func() {}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if d := time.Since(began); d > time.Second {
			t.Errorf("the reads took %v", d)
		}
	})
}

// A replica that was away does not know the present voters. SetVoters does not take the ones that it knows for them.
func TestSetVotersAfterAbsence(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 4)
		defer end()
		c.Partition(1)
		if err := rs[2].SetVoters(t.Context(), 2, 3, 4); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := rs[1].SetVoters(ctx, 1, 2, 3); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error %v, but the voters are 2, 3 and 4", err)
		}
		c.Heal()
		if err := rs[1].SetVoters(t.Context(), 1, 2, 3); err != nil {
			t.Fatal(err)
		}
		if err := rs[2].Read(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		if s := rs[2].Status(); !slices.Equal(s.Voters, []evs.ProcessorID{1, 2, 3}) {
			t.Errorf("the voters are %v", s.Voters)
		}
	})
}

// A service whose name is taken does not take part in the other one, even if both have some voters in common.
func TestTwoServicesWithOneName(t *testing.T) {
	t.Parallel()
	for _, voters := range [][]evs.ProcessorID{{4, 5}, {3, 4, 5}, {1, 2, 3, 4, 5}} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			rs, end := openCounters(t, c, 3)
			defer end()
			for _, id := range voters[len(voters)-2:] {
				r, err := replica.Open(t.Context(), c.Handle(id), counters{}, replica.Options{Name: "counters", InMemory: true, Voters: voters})
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				if _, err := r.Do(t.Context(), []byte("a")); !errors.Is(err, replica.ErrClosed) {
					t.Errorf("Do at a replica of the other service: %v", err)
				}
				ended(t, r, "give two services different names")
			}
			if n, err := rs[3].Do(t.Context(), []byte("a")); err != nil || string(n) != "2" {
				t.Errorf("%q, %v", n, err)
			}
		})
	}
}

// A service has begun with one replica, which has lost its data since. If that begins again, it ends when it meets the others, and they
// go on.
func TestOnlyFounderForgets(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		open := func(id evs.ProcessorID, voters ...evs.ProcessorID) *replica.Replica {
			return openAt(t, c, id, replica.Options{Voters: voters})
		}
		founder := open(1, 1)
		countA(t, founder, "1")
		others := []*replica.Replica{open(2), open(3)}
		defer others[0].Close()
		defer others[1].Close()
		if err := founder.SetVoters(t.Context(), 1, 2, 3); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // SetVoters waits only until a majority has caught up
		c.Crash(1)
		founder.Close()
		countA(t, others[0], "2")
		c.Partition(1) // within reach of the others, it would just join them
		founder = open(1, 1)
		defer founder.Close()
		countA(t, founder, "1")
		c.Heal()
		ended(t, founder, "without a list of voters")
		countA(t, others[1], "3")
		founder = open(1)
		defer founder.Close()
		countA(t, founder, "4")
	})
}

// A stray replica with the name of a service runs while the service's own replicas start, one after the other. They wait for each other.
func TestStrayWhileStarting(t *testing.T) {
	t.Parallel()
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		dir := t.TempDir()
		open := func(id evs.ProcessorID, voters ...evs.ProcessorID) *replica.Replica {
			return openAt(t, c, id, replica.Options{Voters: voters, Dir: fmt.Sprint(dir, "/", id)})
		}
		stray := open(4, 4)
		defer stray.Close()
		countA(t, stray, "1")
		c.Partition(4)
		var rs [4]*replica.Replica
		for id := range evs.ProcessorID(3) {
			rs[id+1] = open(id+1, 1, 2, 3)
		}
		countA(t, rs[1], "1")
		for _, r := range rs[1:] {
			r.Close()
		}
		c.Heal()
		for id := range evs.ProcessorID(3) {
			rs[id+1] = open(id+1, 1, 2, 3)
			defer rs[id+1].Close()
			time.Sleep(10 * time.Second)
			if s := rs[1].Status(); id == 0 && !strings.Contains(s.Problem, "another history") {
				t.Errorf("the status has %q", s.Problem)
			}
		}
		countA(t, rs[1], "2")
		countA(t, stray, "2")
	})
}
