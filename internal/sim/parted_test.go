package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// settledCluster returns a generator whose script has formed a configuration of all processors
// after one second, with the default timers of the product.
func settledCluster(seed uint64) *generator {
	g := &generator{rng: rand.New(rand.NewPCG(seed, 13)), detect: 300 * time.Millisecond}
	g.n = pick(g, 3, 3, 4, 5, 5, 7, 10)
	g.ids = g.newIDs()
	g.line("processors %s", list(g.ids))
	g.line("seed %d", seed)
	for _, setting := range []string{"detect 300ms", "join 20ms", "beacon 150ms", "heartbeat 20ms", "formation listed", "transport multicast/multicast/unicast"} {
		g.line("set %s", setting)
	}
	g.line("start all")
	g.line("until all together")
	return g
}

// runSeeds runs the scripts that write makes for a number of seeds.
func runSeeds(t *testing.T, few int, write func(seed uint64) string) {
	var r Runner
	for seed := *firstSeed; seed < *firstSeed+uint64(seedCount(few)) && !t.Failed(); seed++ {
		s, err := Parse(fmt.Sprint("seed ", seed), write(seed))
		if err != nil {
			t.Fatal(err)
		}
		if f := r.Run(s, Options{}).Failure; f != nil {
			t.Errorf("seed %d: %v\n%s", seed, f, s.Text())
		}
	}
}

// However unevenly the survivors notice a crash, they see one change, and all are in it.
func TestOneCrashCausesOneChange(t *testing.T) {
	testenv.OnRequest(t)
	runSeeds(t, 40, func(seed uint64) string {
		g := settledCluster(seed)
		crash, victim := 1500*time.Millisecond+g.within(g.detect), pick(g, g.ids[0], g.id())
		g.at(time.Second, "begin")
		g.hideFailure(crash, victim, g.detect)
		g.at(crash, "crash %d", victim)
		return g.expectOneChange(crash+3*g.detect, victim)
	})
}

// A processor that loses its links to several others is left out alone, whatever its id.
func TestSeveralBrokenLinksCostOneMember(t *testing.T) {
	runSeeds(t, 20, func(seed uint64) string {
		g := settledCluster(seed)
		victim := pick(g, g.ids[0], g.id())
		others := g.others(victim)
		g.rng.Shuffle(len(others), func(i, k int) { others[i], others[k] = others[k], others[i] })
		g.at(time.Second, "begin")
		for _, id := range others[:2+g.rng.IntN(len(others)-1)] {
			g.at(time.Second+g.within(g.detect/3), "cut "+pick(g, "%d>%d", "%[2]d>%[1]d", "%d-%d"), victim, id)
		}
		return g.expectOneChange(3*time.Second, victim)
	})
}

// expectOneChange ends a script at t, when all others must have seen one change, which omits victim.
func (g *generator) expectOneChange(t time.Duration, victim int) string {
	others := g.others(victim)
	for _, id := range others {
		g.at(t, "expect %d: TR{%[2]s} RG{%[2]s}", id, strings.ReplaceAll(list(others), " ", ","))
	}
	g.at(t, "stop")
	g.length = t
	return g.text()
}

// Several failures overlap. The world checks that healthy members stay together.
func TestOverlappingFailures(t *testing.T) {
	testenv.OnRequest(t)
	runSeeds(t, 40, func(seed uint64) string {
		g := settledCluster(seed)
		g.maybe(30, "network loss 1%%/5%%")
		g.maybe(20, "starve ID every 50ms/100ms/140ms")
		for range 1 + g.rng.IntN(3) {
			// A link counts as healthy only some time after the start.
			g.unevenFailure(2*time.Second + g.within(2*g.detect))
		}
		g.at(g.length, "stop")
		return g.text()
	})
}
