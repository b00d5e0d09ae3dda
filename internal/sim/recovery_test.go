package sim

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

// How much the tests of this package try: a part by default, more with LONG_TESTS=1,
// and everything with -exhaustive.
var (
	long       = os.Getenv(testenv.LongTests) == "1"
	exhaustive = flag.Bool("exhaustive", false, "try every pair of losses and every pair of crashes")
)

// recovery is a configuration change that is so small that every fault in it can be
// tried. Processor 4 crashes, and some of its messages and stamps of 1 reached only a
// part of the others: 3 has x, and 1 has stamped it; only 1 knows the place of y; z has
// no place.
const recovery = `processors 1 2 3 4
set formation listed
set sequencer fixed
start all
until all together
wait 20ms
drop message x to 1 2 as a
drop message z to 1 as b
drop with stamp of 1 to 2 3 as c
send 4 agreed x
send 2 agreed y
send 3 safe z
wait 2ms
remove a
remove b
remove c
%s
crash 4
%s
`

// tried runs the recovery with faults.
type tried struct {
	t    *testing.T
	r    Runner
	runs int
}

func (e *tried) with(before, after string) *Runner {
	e.t.Helper()
	text := fmt.Sprintf(recovery, before, after)
	if res := e.r.Run(parse(e.t, text), Options{}); res.Failure != nil {
		e.t.Errorf("%s\n%v", text, res.Failure)
	}
	e.runs++
	return &e.r
}

// TestEveryLossInARecovery loses every datagram that goes to a survivor, and pairs of them.
func TestEveryLossInARecovery(t *testing.T) {
	testenv.NotShort(t)
	e := tried{t: t}
	e.with("drop to 1 2 3 times 1 skip 100000", "until 1 2 3 together\nstop")
	last := 100_000 - e.r.w.rules[0].Skip
	if last < 30 || last > 400 {
		t.Fatalf("the recovery takes %d datagrams", last)
	}
	step := last // between the two of a pair
	if *exhaustive {
		step = 1
	} else if long {
		step = 7
	}
	for i := range last {
		e.with(fmt.Sprintf("drop to 1 2 3 skip %d times 1", i), "")
		for j := i + i%step; j < last && !t.Failed(); j += step {
			e.with(fmt.Sprintf("drop to 1 2 3 skip %d times 1\ndrop to 1 2 3 skip %d times 1", i, j), "")
		}
	}
	t.Logf("%d runs, a recovery of %d datagrams", e.runs, last)
}

// TestEveryCrashInARecovery lets every processor crash at every point, and pairs of
// them.
func TestEveryCrashInARecovery(t *testing.T) {
	e := tried{t: t}
	points := 4
	if *exhaustive {
		points = 40
	} else if long {
		points = 12
	}
	for _, p := range []int{1, 2, 3} {
		for i := range points {
			e.with("", fmt.Sprintf("crash %d after %d", p, i))
			e.with("", fmt.Sprintf("crash %d after %d\nuntil %d down\nwait 30ms\nrestart %d", p, i, p, p))
			for _, q := range []int{1, 2, 3} {
				for j := 0; j < points && q != p && !t.Failed(); j += 2 {
					e.with("", fmt.Sprintf("crash %d after %d\ncrash %d after %d", p, i, q, j))
				}
			}
		}
	}
	t.Logf("%d runs", e.runs)
}
