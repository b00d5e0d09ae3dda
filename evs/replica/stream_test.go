package replica_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// openVoters opens a voter in memory for each Machine, and waits until all answer.
func openVoters(t *testing.T, c *evstest.Cluster, o replica.Options, machines ...replica.Machine) (all []*replica.Replica) {
	o.Name, o.Voters = "streams", []evs.ProcessorID{1, 2, 3}[:len(machines)]
	for i, m := range machines {
		r, err := replica.Open(t.Context(), c.Handle(o.Voters[i]), m, replica.OrInMemory(o))
		testenv.Must(t, err)
		t.Cleanup(func() { r.Close() })
		all = append(all, r)
	}
	for _, r := range all {
		for errors.Is(r.Read(t.Context(), func() {}), replica.ErrNoQuorum) {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return all
}

func sendTimes(t *testing.T, s *replica.Stream, n int, command string) {
	t.Helper()
	for range n {
		_, err := s.Send(t.Context(), []byte(command))
		testenv.Must(t, err)
	}
}

func pollOne(s *replica.Stream, _ context.Context) (replica.Result, error) {
	for results := make([]replica.Result, 1); ; {
		if n, err := s.Poll(results); n > 0 || err != nil {
			return results[0], err
		}
	}
}

// wantCount checks the result of a stream that alone adds to its counter.
func wantCount(t *testing.T, n int, r replica.Result, err error) bool {
	t.Helper()
	ok := err == nil && r.Number == uint64(n) && string(r.Data) == strconv.Itoa(n)
	if !ok {
		t.Errorf("result %d has the number %d and the data %q: %v", n, r.Number, r.Data, err)
	}
	return ok
}

// The logs are short, so that a replica that was cut off gets a snapshot which includes some of its own commands.
func TestStreamsKeepTheirOrderThroughFaults(t *testing.T) {
	testenv.NotShort(t)
	for _, spin := range []bool{false, true} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			const commands = 1500
			receive := (*replica.Stream).Receive
			if spin {
				receive = pollOne
			}
			all := openVoters(t, c, replica.Options{Spin: spin, LogBytes: 2000}, counters{}, counters{}, counters{})
			c.Disturb(evstest.Faults{Loss: 5, Duplicates: 5, Delay: 2 * time.Millisecond, Jitter: time.Millisecond})
			var running sync.WaitGroup
			for i, r := range all {
				s := r.NewStream()
				running.Go(func() {
					for range commands / 3 {
						sendTimes(t, s, 3, fmt.Sprint(i))
						time.Sleep(6 * time.Millisecond)
					}
				})
				running.Go(func() {
					for n, ok := 1, true; n <= commands && ok; n++ {
						result, err := receive(s, t.Context())
						ok = wantCount(t, n, result, err)
					}
				})
			}
			for id := range evs.ProcessorID(3) {
				time.Sleep(time.Duration(c.Rand.IntN(500)) * time.Millisecond)
				c.Partition(id + 1)
				time.Sleep(700 * time.Millisecond)
				c.Heal()
			}
			running.Wait()
		})
	}
}

func TestSendBlocksWhileTheWindowIsFull(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		s := openVoters(t, c, replica.Options{}, counters{})[0].NewStream()
		if _, err := s.TrySend(make([]byte, c.Handle(1).MaxMessageBytes())); !errors.Is(err, replica.ErrTooLarge) {
			t.Errorf("a long command: %v", err)
		}
		sendTimes(t, s, replica.Window, "a")
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, full := s.TrySend(nil)
		if _, err := s.Send(short, nil); !errors.Is(err, context.DeadlineExceeded) || full != evs.ErrQueueFull {
			t.Errorf("Send: %v; TrySend: %v", err, full)
		}
		for range 3 {
			go sendTimes(t, s, 1, "a")
		}
		synctest.Wait()
		n := 0
		for result, err := range s.Results(t.Context()) {
			if n++; !wantCount(t, n, result, err) || n == replica.Window+3 {
				break
			}
		}
	})
}

func TestUnansweredBytesOfAStreamAreLimited(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "streams", Voters: []evs.ProcessorID{1, 2}}
		r, err := replica.Open(t.Context(), c.Handle(1), counters{}, replica.OrInMemory(o))
		testenv.Must(t, err)
		s := r.NewStream()
		sendTimes(t, s, 64, string(make([]byte, 256<<10)))
		if _, err := s.TrySend(nil); err != evs.ErrQueueFull {
			t.Errorf("after 16 MiB: %v", err)
		}
		time.AfterFunc(time.Second, func() { r.Close() })
		_, blocked := s.Send(t.Context(), nil)
		_, err = s.Receive(t.Context())
		if blocked != replica.ErrClosed || err != replica.ErrClosed || s.Submitted() != 0 {
			t.Errorf("Send: %v; Receive: %v; %d were submitted", blocked, err, s.Submitted())
		}
	})
}

func TestEndedStreamTellsWhichCommandsMayTakeEffect(t *testing.T) {
	for _, end := range []string{"Stream.Close", "Replica.Close", "NoWait"} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			state := counters{}
			all := openVoters(t, c, replica.Options{NoWait: end == "NoWait"}, counters{}, state, counters{})
			s, refusal := all[0].NewStream(), replica.ErrClosed
			sendTimes(t, s, 1, "a")
			time.Sleep(time.Second)
			c.Partition(1)
			for range 40 { // more batches than may be under way
				sendTimes(t, s, 1, "a")
				time.Sleep(time.Millisecond)
			}
			switch end {
			case "Stream.Close":
				s.Close()
			case "Replica.Close":
				all[0].Close()
			default:
				refusal = replica.ErrNoQuorum
			}
			result, err := s.Receive(t.Context())
			wantCount(t, 1, result, err)
			if _, err := s.Receive(t.Context()); !errors.Is(err, replica.ErrUnknown) || errors.Is(err, refusal) {
				t.Errorf("%s: Receive: %v", end, err)
			}
			last := s.Submitted()
			c.Heal()
			time.Sleep(5 * time.Second)
			if _, err := s.TrySend([]byte("a")); !errors.Is(err, refusal) {
				t.Errorf("%s: TrySend: %v", end, err)
			}
			testenv.Must(t, all[1].Read(t.Context(), func() {
				if last < 2 || last > 40 || uint64(state["a"]) > last {
					t.Errorf("%s: %d commands took effect, and %d were submitted", end, state["a"], last)
				}
			}))
		})
	}
}

func TestPollRunsTheMachineUntilTheProgramStopsPolling(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		var inPoll atomic.Bool
		m := wrong{counters{}, func([]byte) []byte {
			inPoll.Store(bytes.Contains(debug.Stack(), []byte("(*Stream).Poll")))
			return nil
		}}
		s := openVoters(t, c, replica.Options{Spin: true}, m)[0].NewStream()
		for n := 1; n <= 4; n++ {
			_, err := s.Poll(nil)
			testenv.Must(t, err)
			sendTimes(t, s, 1, "a")
			receive, polls := (*replica.Stream).Receive, n%2 == 1
			if polls {
				receive = pollOne
			}
			if result, err := receive(s, t.Context()); wantCount(t, n, result, err) && inPoll.Load() != polls {
				t.Errorf("command %d was applied in Poll: %v", n, !polls)
			}
		}
	})
}

func TestReplicaAcknowledgesDuringASlowStepInPoll(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		release := make(chan struct{})
		slow := wrong{counters{}, func([]byte) []byte { <-release; panic("wrong") }}
		all := openVoters(t, c, replica.Options{Spin: true}, slow, counters{})
		time.AfterFunc(time.Second, func() {
			defer close(release)
			countA(t, all[1], "2")
		})
		s := all[0].NewStream()
		s.Poll(nil)
		sendTimes(t, s, 1, "a")
		if _, err := pollOne(s, t.Context()); !errors.Is(err, replica.ErrUnknown) {
			t.Errorf("after a panic of the Machine: %v", err)
		}
	})
}

func TestPollNeedsSpin(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		_, err := openVoters(t, c, replica.Options{}, counters{})[0].NewStream().Poll(nil)
		if err == nil || !strings.Contains(err.Error(), "Options.Spin") {
			t.Error(err)
		}
	})
}

// Replica 2 needs the acknowledgement of replica 1, which delays it, and hears nothing for a long time.
func TestSpinningReplicaAcknowledgesItsOwnCommandBeforeTheAnswer(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const hop = 20 * time.Millisecond
		applied := make(chan time.Time, 1)
		m := wrong{counters{}, func([]byte) []byte { applied <- time.Now(); return nil }}
		r := openVoters(t, c, replica.Options{Spin: true}, counters{}, m)[0]
		c.Disturb(evstest.Faults{Delay: hop})
		time.Sleep(5 * hop)
		began := time.Now()
		countA(t, r, "1")
		if took := (<-applied).Sub(began); took >= 2*hop {
			t.Errorf("the other replica has applied the command after %v", took)
		}
	})
}

// blockedSnapshot is a Machine whose Snapshot waits for a channel.
type blockedSnapshot struct {
	counters
	release chan struct{}
}

func (m blockedSnapshot) Snapshot(w io.Writer) error { <-m.release; return m.counters.Snapshot(w) }

func TestStandbyDelaysNoAcknowledgement(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		const hop = 20 * time.Millisecond
		applied, slow := make(chan time.Time, 1), blockedSnapshot{counters{}, make(chan struct{})}
		defer close(slow.release)
		m := wrong{counters{}, func([]byte) []byte { applied <- time.Now(); return nil }}
		r := openVoters(t, c, replica.Options{Spin: true}, slow, m)[0]
		go r.Snapshot(t.Context())
		c.Disturb(evstest.Faults{Delay: hop})
		time.Sleep(5 * hop)
		began := time.Now()
		sendTimes(t, r.NewStream(), 1, "a")
		if took := (<-applied).Sub(began); took >= 2*hop {
			t.Errorf("the other replica has applied the command after %v", took)
		}
	})
}

func TestBlockingCallAfterPollResumesTheReplica(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openVoters(t, c, replica.Options{Spin: true}, nothing{})[0]
		s, ctx := r.NewStream(), t.Context()
		for _, call := range []string{"Do", "Receive", "Send"} {
			_, err := s.Poll(nil)
			testenv.Must(t, err)
			began := time.Now()
			switch call {
			case "Do":
				_, err = r.Do(ctx, nil)
			case "Receive":
				sendTimes(t, s, 1, "a")
				_, err = s.Receive(ctx)
			case "Send":
				sendTimes(t, s, 65, string(make([]byte, 256<<10)))
			}
			if took := time.Since(began); err != nil || took >= 2500*time.Microsecond { // the rest would last 3 ms
				t.Errorf("%s has taken %v of simulated time: %v", call, took, err)
			}
		}
	})
}

func TestCommandsThatFollowResultsShareABatchOnDisk(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		state := counters{}
		slow := wrong{state, func([]byte) []byte { time.Sleep(time.Millisecond); return nil }} // so that Receive waits
		o := replica.Options{Name: "streams", Voters: []evs.ProcessorID{1, 2}, Dir: t.TempDir()}
		r, err := replica.Open(t.Context(), c.Handle(1), slow, replica.OrInMemory(o))
		testenv.Must(t, err)
		defer r.Close()
		s := r.NewStream()
		sendTimes(t, s, 10, "a") // one batch, because the service has not begun
		o.Dir = t.TempDir()
		other, err := replica.Open(t.Context(), c.Handle(2), counters{}, replica.OrInMemory(o))
		testenv.Must(t, err)
		defer other.Close()
		var before uint64
		for n := 1; n <= 30; n++ {
			result, err := s.Receive(t.Context())
			if wantCount(t, n, result, err); n == 1 {
				before = r.Status().Last
			}
			sendTimes(t, s, 1, "a")
		}
		time.Sleep(time.Second) // the last commands leave without a call of Receive
		entries := r.Status().Last - before
		r.Peek(func() {
			if state["a"] != 40 || entries != 3 {
				t.Errorf("%d commands took effect, the last 30 in %d entries", state["a"], entries)
			}
		})
	})
}
