package replica_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// importAt begins a history with a state at one processor.
func importAt(t *testing.T, c *evstest.Cluster, id evs.ProcessorID, state counters, o replica.Options) *replica.Replica {
	t.Helper()
	var snapshot, backup bytes.Buffer
	testenv.Must(t, state.Snapshot(&snapshot))
	o.Dir = t.TempDir()
	testenv.Must(t, replica.NewBackup(&backup, "counters", bytes.NewReader(snapshot.Bytes()), int64(snapshot.Len())))
	testenv.Must(t, replica.RestoreBackup(&backup, o.Dir, "counters", id))
	return openAt(t, c, id, o)
}

// wantWaiting checks that a replica takes no command and no read.
func wantWaiting(t *testing.T, r *replica.Replica, reason string) {
	t.Helper()
	for name, call := range map[string]func(context.Context) error{
		"Read": func(ctx context.Context) error { return r.Read(ctx, func() {}) },
		"Do": func(ctx context.Context) error {
			_, err := r.Do(ctx, []byte("a"))
			return err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		err := call(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, replica.ErrUnknown) || !strings.Contains(err.Error(), reason) {
			t.Fatalf("%s: %v, want it to wait because of %q", name, err, reason)
		}
	}
}

func TestImportsOfTheSameDataPauseUntilOneIsLeft(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		one := importAt(t, c, 1, counters{"a": 5}, replica.Options{})
		defer one.Close()
		two := importAt(t, c, 2, counters{"a": 5}, replica.Options{NoWait: true})
		defer two.Close()
		time.Sleep(2 * time.Second)
		wantWaiting(t, one, "keep their directories")
		if _, err := two.Do(t.Context(), []byte("a")); !errors.Is(err, replica.ErrNoQuorum) {
			t.Errorf("Do with NoWait: %v, want %v", err, replica.ErrNoQuorum)
		}
		newcomer := openAt(t, c, 3, replica.Options{Dir: t.TempDir()})
		defer newcomer.Close()
		wantWaiting(t, newcomer, "keep their directories")
		newcomer.Close()
		two.Close() // its processor stays in the configuration
		countA(t, one, "6")
	})
}

func TestImportsOfDifferentDataRunAndNameEachOther(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var log, metrics strings.Builder
		one := importAt(t, c, 1, counters{"a": 5}, replica.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer one.Close()
		two := importAt(t, c, 2, counters{"a": 7}, replica.Options{})
		defer two.Close()
		time.Sleep(5 * time.Second)
		countA(t, one, "6")
		countA(t, two, "8")
		time.Sleep(2 * time.Second)
		other := two.Status()
		if got, want := fmt.Sprint(one.Status().OtherHistories), fmt.Sprintf("[{%s [2] [2] %d}]", other.History, other.Last); got != want {
			t.Errorf("the status has %s, want %s", got, want)
		}
		testenv.Must(t, replica.WriteMetrics(&metrics, one))
		want := fmt.Sprintf(`other_history_entries{service="counters",processor="1",history=%q,hosts="2",voters="2"} %d`, other.History, other.Last)
		if !strings.Contains(metrics.String(), want) {
			t.Errorf("the metrics lack %s", want)
		}
		two.Close()
		time.Sleep(5 * time.Second)
		one.Close()
		for _, want := range []string{other.History + " (processors 2; voters 2; ", "no other history"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("the log does not have %q once:\n%s", want, &log)
			}
		}
	})
}

func TestServiceInMemoryBeginsAgainWhenAllReplicasHaveRestarted(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var rs [5]*replica.Replica
		open := func(ids ...evs.ProcessorID) {
			for _, id := range ids {
				rs[id] = openAt(t, c, id, replica.Options{Voters: []evs.ProcessorID{1, 2, 3}})
			}
		}
		stop := func(ids ...evs.ProcessorID) {
			for _, id := range ids {
				rs[id].Close()
			}
		}
		open(1, 2, 3, 4)
		defer stop(1, 2, 3, 4)
		countA(t, rs[4], "1")
		stop(1, 2, 3)
		open(1, 2, 3)
		wantWaiting(t, rs[1], "when no replica with the old state runs")
		stop(4)
		open(4)
		countA(t, rs[1], "1")
		countA(t, rs[4], "2")
	})
}

func TestFoundersNameTheReplicaWithOldDataAndBeginSoonAfterItEnds(t *testing.T) {
	testenv.OnRequest(t)
	for name, oldVoters := range map[string][]evs.ProcessorID{"non-voter": {1, 2, 3}, "voter without a majority": {4, 77}} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				rs := map[evs.ProcessorID]*replica.Replica{}
				o := replica.Options{Voters: []evs.ProcessorID{1, 2, 3}}
				for _, id := range []evs.ProcessorID{1, 2, 3, 4, 77} {
					rs[id] = openAt(t, c, id, o)
					defer func() { rs[id].Close() }()
				}
				countA(t, rs[4], "1")
				countA(t, rs[77], "2")
				testenv.Must(t, rs[77].SetVoters(t.Context(), oldVoters...))
				for id := range evs.ProcessorID(4) {
					rs[id+1].Close()
				}
				c.Crash(4)
				for _, id := range o.Voters {
					rs[id] = openAt(t, c, id, o)
				}
				time.Sleep(35 * time.Second) // an ordinary wait between attempts would have grown to 32 s
				for _, id := range []evs.ProcessorID{1, 77} {
					if p := rs[id].Status().Problem; !strings.Contains(p, "processor 77") || !strings.Contains(p, "stop the replica") {
						t.Errorf("replica %d has the problem %q", id, p)
					}
				}
				rs[77].Close() // its processor stays in the configuration
				ended := time.Now()
				countA(t, rs[1], "1")
				if took := time.Since(ended); took > 6*time.Second {
					t.Errorf("the service begins after %v of simulated time", took)
				}
			})
		})
	}
}

var servicesFlag = flag.Int("services", 20, "how many services TestFoundingsDoNotMultiplyTheWait founds")

// Processors 1 and 2 found services one after the other, while 3 runs no replica. The time is simulated.
func TestFoundingsDoNotMultiplyTheWait(t *testing.T) {
	for name, opensAlone := range map[string]bool{"all have met": false, "a founder opens before they meet": true} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				open := func(id evs.ProcessorID, service int) *replica.Replica {
					o := replica.Options{Name: fmt.Sprint("s", service), Voters: []evs.ProcessorID{1, 2}, Logger: slog.New(slog.DiscardHandler)}
					r, err := replica.Open(t.Context(), c.Handle(id), counters{}, replica.OrInMemory(o))
					testenv.Must(t, err)
					return r
				}
				meet := func() {
					for id := range evs.ProcessorID(3) {
						c.Handle(id + 1).Close()
					}
					time.Sleep(2 * time.Second)
				}
				if !opensAlone {
					meet()
				}
				for i := range *servicesFlag {
					defer open(1, i).Close()
				}
				if opensAlone {
					meet()
				}
				began := time.Now()
				for i := range *servicesFlag {
					r := open(2, i)
					defer r.Close()
					countA(t, r, "1")
					if len(r.Status().Others) != 2 {
						t.Fatal("the processors have not met")
					}
				}
				each := time.Since(began) / time.Duration(*servicesFlag)
				t.Logf("a founding takes %v", each)
				if each > 20*time.Millisecond {
					t.Error("the founders wait for the processor without replicas")
				}
			})
		})
	}
}
