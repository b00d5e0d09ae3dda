// Package evstest tests programs that use package evs. It runs a cluster in memory, cuts its network,
// and crashes its processors. This is a complete test of the replicated service in examples/counter:
//
//	func TestCounters(t *testing.T) {
//		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
//			one, two, three := open(t, c.Handle(1)), open(t, c.Handle(2)), open(t, c.Handle(3))
//			one.Do(t.Context(), []byte("apples"))
//			c.Partition(1, 2) // 3 is alone
//			two.Do(t.Context(), []byte("apples"))
//			c.Heal()
//			c.Crash(1)
//			if count, err := three.Do(t.Context(), []byte("apples")); string(count) != "3" {
//				t.Errorf("the third apple has number %s: %v", count, err)
//			}
//		})
//	}
//
//	func open(t *testing.T, h *evs.Handle) *replica.Replica {
//		r, err := replica.Open(t.Context(), h, counters{}, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}})
//		if err != nil {
//			t.Fatal(err)
//		}
//		return r
//	}
//
// # Time
//
// The test runs in a bubble of [testing/synctest]. Its clock stands still while a goroutine works, and
// jumps when all of them wait. So a busy machine changes nothing, and all timeouts have their usual length.
// [time.Sleep] costs the work that the processors do meanwhile, and idle ones still exchange heartbeats: a simulated
// second takes about 10 ms of CPU time with three processors, and 25 ms with five replicas.
//
// Let time pass between two steps of a test, with time.Sleep or with calls that wait for an answer.
// Otherwise both happen at the same moment, and a message sent just before a crash is lost. The others notice a
// crash or a partition after evs.Config.FailureTimeout, and find each other again within half a second.
//
// The clock also stands still while a goroutine waits for something outside the bubble, such as a
// connection to another program, or repeats a check without a pause. Use [net.Pipe] for connections, and
// time.Sleep between two checks. Files are no problem. Do not keep channels or timers
// in global variables between tests, not even in a sync.Pool.
//
// # Programs
//
// If the program can be given a handle, use [Cluster.Handle]. A program that opens its own processor
// should take an [evs.Config]: a test gives it the one from [Cluster.Config]. After a crash the program can
// start again with the same files:
//
//	go program(c.Config(3), dir)
//	time.Sleep(time.Second)
//	c.Crash(3) // the handles return evs.ErrClosed, and the program ends
//	go program(c.Config(3), dir)
//
// # Seeds
//
// The seed of a run decides which datagrams are lost, how long each one takes, and how long each
// processor needs until it reacts. With the same seed the same messages arrive in the same order, at the same
// nanosecond, if the program does the same. It may do something else if it uses random numbers of its own
// (take those of Cluster.Rand), ranges over a map, or sends from several goroutines at the same moment.
package evstest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// Run tests f with a new, empty cluster. f must not call t.Run, t.Parallel or t.Deadline: see
// [synctest.Test].
//
// The first run of a test has the seed 1, the next one 2, and so on: go test -count=100 tries 100
// seeds. If a run fails, its log has the seed. With the environment variable EVSTEST_SEED=7, every run
// has the seed 7.
//
// After f and the functions of t.Cleanup, Run crashes all processors. All goroutines that the test has
// started must end within the next minute of the cluster's clock. If one does not, the test fails.
// It also fails if it takes more than ten minutes of that clock.
func Run(t *testing.T, f func(t *testing.T, c *Cluster)) {
	t.Helper()
	seed, name := chooseSeed(t), ""
	defer func() {
		problem := recover()
		if err, ok := problem.(error); ok && strings.HasPrefix(err.Error(), "deadlock: ") { // of synctest.Test
			fmt.Fprintf(t.Output(), "these goroutines wait for ever:\n\n%s\n\n", strings.Join(goroutinesOf(name), "\n\n"))
			t.Fail()
		} else if problem != nil {
			panic(problem)
		}
		if t.Failed() {
			fmt.Fprintf(t.Output(), "repeat this run with %s=%d go test -run '%s'\n", seedVariable, seed, pattern(t.Name()))
			t.FailNow()
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		name = bubble()
		c := newCluster(t, seed)
		t.Cleanup(c.end)
		f(t, c)
	})
}

// seedVariable is the environment variable that has the seed of a run to repeat.
const seedVariable = "EVSTEST_SEED"

// runs counts the runs of each test.
var runs struct {
	mu sync.Mutex
	of map[string]uint64
}

func chooseSeed(t *testing.T) uint64 {
	t.Helper()
	if text := os.Getenv(seedVariable); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("%s=%q is not a number from 0 to %d", seedVariable, text, uint64(1<<64-1))
		}
		return seed
	}
	runs.mu.Lock()
	defer runs.mu.Unlock()
	if runs.of == nil {
		runs.of = map[string]uint64{}
	}
	runs.of[t.Name()]++
	return runs.of[t.Name()]
}

// pattern returns the argument of -run for one test.
func pattern(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = fmt.Sprintf("^%s$", regexp.QuoteMeta(p))
	}
	return strings.Join(parts, "/")
}

// source returns random numbers for one purpose.
func source(seed, purpose uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, purpose)) }
