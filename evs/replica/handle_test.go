package replica_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// openOnHandle opens a replica of the service "s", whose first voters are 1 to 3.
func openOnHandle(t *testing.T, h *evs.Handle, dir string) *replica.Replica {
	t.Helper()
	o := replica.Options{Name: "s", Voters: []evs.ProcessorID{1, 2, 3}, Dir: dir, Logger: slog.New(slog.DiscardHandler)}
	r, err := replica.Open(t.Context(), h, counters{}, replica.OrInMemory(o))
	testenv.Must(t, err)
	t.Cleanup(func() { r.Close() })
	return r
}

// foundOnHandles founds the service "s" on disk, and gives it one command.
func foundOnHandles(t *testing.T, handles ...*evs.Handle) (all []*replica.Replica) {
	t.Helper()
	for _, h := range handles {
		all = append(all, openOnHandle(t, h, t.TempDir()))
	}
	wantCommandNumber(t, all[0], 1)
	return all
}

// wantCommandNumber checks that r answers a command as the service's nth one, and then a read.
func wantCommandNumber(t *testing.T, r *replica.Replica, n int) {
	t.Helper()
	if got, err := r.Do(testContext(t), []byte("a")); err != nil || string(got) != strconv.Itoa(n) {
		t.Fatalf("Do: %q, %v; want %d", got, err, n)
	}
	testenv.Must(t, r.Read(testContext(t), func() {}))
}

func TestNoPeerHearsSecondReplica(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		all := foundOnHandles(t, c.Handle(1), c.Handle(2), c.Handle(3))
		listener := c.Handle(2, evs.GroupNamed("s#all"))
		h := c.Handle(1)
		second := openOnHandle(t, h, "")
		ended(t, second, fmt.Sprint("process ", os.Getpid()))
		if err := second.Wait(t.Context()); !errors.Is(err, replica.ErrConflict) {
			t.Errorf("%v is no ErrConflict", err)
		}
		wantCommandNumber(t, all[0], 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for e := range listener.Events(ctx) {
			if e.Kind == evs.Deliver && e.Sender == 1 && e.SenderHandle == h.ID() {
				t.Fatalf("processor 2 has heard %x", e.Payload)
			}
		}
	})
}

func TestHandleThatHasAwaitedTheMembersAnswersReads(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		handles := []*evs.Handle{c.Handle(1), c.Handle(2), c.Handle(3)}
		for _, h := range handles {
			for e, err := range h.Events(t.Context()) {
				testenv.Must(t, err)
				if e.Kind == evs.Regular && len(e.Config.Members) == 3 {
					break
				}
			}
		}
		foundOnHandles(t, handles...)
	})
}

func TestEachRequestGetsItsOwnAnswer(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		foundOnHandles(t, c.Handle(1), c.Handle(2), c.Handle(3))
		h := c.Handle(2)
		askStatus := func(count int) {
			if all, err := replica.StatusOf(testContext(t), h, "s", count); err != nil {
				t.Errorf("%d of %d answers: %v", len(all), count, err)
			}
		}
		askStatus(2)
		_, err := replica.ChangeVotersOf(testContext(t), h, "s", 1, []evs.ProcessorID{4}, []evs.ProcessorID{3})
		if err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("adding a voter that runs no replica: %v, want a refusal", err)
		}
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() { askStatus(3) })
		}
		callers.Wait()
	})
}

func TestStopAllOfIgnoresAnswersToAnEarlierStop(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		all := foundOnHandles(t, c.Handle(1), c.Handle(2), c.Handle(3))
		h := c.Handle(2, evs.GroupNamed("s#end"))
		testenv.Must(t, all[0].StopAll(t.Context()))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if ended, _ := replica.StopAllOf(ctx, h, "s", 1, 3); len(ended) > 0 {
			t.Errorf("no replica runs, but %d have answered", len(ended))
		}
	})
}

func TestFoundersDoNotWaitForListener(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		for id := range evs.ProcessorID(4) {
			c.Handle(id+1, evs.GroupNamed("s#all"))
		}
		time.Sleep(2 * time.Second)
		began := time.Now()
		foundOnHandles(t, c.Handle(1), c.Handle(2), c.Handle(3))
		if took := time.Since(began); took > 250*time.Millisecond {
			t.Errorf("the founding took %v of simulated time", took)
		}
	})
}
