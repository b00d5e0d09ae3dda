package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A restartCase is a cluster in which one processor restarts before the others miss it.
type restartCase struct {
	processors string
	transport  string
	victim     int
}

// script returns the restart with the loss of some datagrams. They are numbered from 0, once for each receiver.
//
// Each loss may cost one Beacon, which is repeated after 150 ms. The shortest timeout takes 1.5 s.
func (c restartCase) script(lost []int) string {
	var drops strings.Builder
	for i, number := range lost {
		fmt.Fprintf(&drops, "drop skip %d times 1\n", number-i) // a rule does not count what earlier ones drop
	}
	return fmt.Sprintf(`processors %s
defaults
set detect 3s
set transport %s
start all
until all together
wait 15ms
%srestart %d
when all together do send 2 safe m
until all delivered m within %dms
stop`, c.processors, c.transport, &drops, c.victim, 100+150*len(lost))
}

// loseEach runs the restart without the datagrams in lost, and then with each choice of up to more further losses.
// It returns the number of runs.
func (c restartCase) loseEach(t *testing.T, r *Runner, lost []int, more int) (runs int) {
	s, datagrams := parse(t, c.script(lost)), 0
	count := func(_, _ *node, _ []byte, _ bool) {
		if r.w.nodes[c.victim-1].life > 1 {
			datagrams++
		}
	}
	if f := r.Run(s, Options{datagram: count}).Failure; f != nil {
		t.Fatalf("%v\n%s", f, s.Text())
	}
	first := 0
	if len(lost) > 0 {
		first = lost[len(lost)-1] + 1
	}
	for next := first; next < datagrams && more > 0; next++ {
		runs += c.loseEach(t, r, append(lost, next), more-1)
	}
	return runs + 1
}

// testRestarts tries each choice of up to so many lost datagrams, with and without multicast.
func testRestarts(t *testing.T, processors string, losses int, victims ...int) {
	var r Runner
	for _, transport := range []string{"multicast", "unicast"} {
		for _, victim := range victims {
			t.Run(fmt.Sprintf("%d of %s by %s", victim, processors, transport), func(t *testing.T) {
				c := restartCase{processors, transport, victim}
				runs := c.loseEach(t, &r, nil, losses)
				if t.Logf("%d runs", runs); runs == 1 {
					t.Error("no datagram was lost")
				}
			})
		}
	}
}

func TestOneLossAtARestartCostsNoTimeout(t *testing.T) {
	testenv.NotShort(t)
	testRestarts(t, "1 2 3", 1, 1, 2, 3)
}

func TestTwoLossesAtARestartCostNoTimeout(t *testing.T) {
	testenv.Long(t)
	testRestarts(t, "1 2 3", 2, 1, 3) // the representative, and another member
}

// Other clusters have too many pairs of datagrams to try them all. So these restarts lose random ones, mostly on the
// way to or from the restarted processor.
func TestSeveralLossesAtARestartCostNoTimeout(t *testing.T) {
	runSeeds(t, 20, func(seed uint64) string {
		g := &generator{rng: rand.New(rand.NewPCG(seed, 17))}
		g.n = pick(g, 2, 3, 3, 4, 4, 5, 9)
		g.ids = g.newIDs()
		g.line("processors %s", list(g.ids))
		g.line("seed %d", seed)
		g.line("defaults")
		for _, setting := range []string{"detect 3s", "transport multicast/unicast", "seal off/on", "links 1/1/2"} {
			g.line("set %s", setting)
		}
		g.line("start all")
		g.line("until all together")
		victim := pick(g, g.ids[0], g.id())
		g.line("wait 15ms/100ms/700ms")
		g.line("crash/crash/leave %d", victim)
		g.line("until %d down", victim)
		g.line("wait 0s/10ms/200ms")
		g.maybe(50, "send ID any times 5 every 10ms")
		for range 4 {
			way := pick(g, "from %d to ID", "from ID to %d", "from %d", "to %d")
			g.line("drop "+way+" skip %d times 1/2", pick(g, victim, victim, g.id()), g.rng.IntN(6))
		}
		g.line("start %d", victim)
		g.line("when all together do send ID safe m")
		g.line("until all delivered m within 1s")
		g.line("stop")
		return g.text()
	})
}
