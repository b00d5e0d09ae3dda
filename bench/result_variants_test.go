package bench

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// planOfLists returns the plan for lists that are written like the line of a suite.
func planOfLists(t *testing.T, line string, change func(*Request)) *Plan {
	t.Helper()
	return planOf(t, func(q *Request) {
		for _, a := range parseLine(line, 3) {
			q.Lists = append(q.Lists, List{a.flag, a.values})
		}
		change(q)
	})
}

func tenRounds(q *Request) { q.Repeat = 10 }

func TestVariantsAlternateAndDifferInNothingElse(t *testing.T) {
	for line, want := range map[string]string{
		"hosts=2,4":            "hosts=2 2 serve, hosts=4 4 serve, hosts=2 2 serve",
		"gso=on,on":            "gso=on 3 serve, gso=on#2 3 serve, gso=on 3 serve",
		"zero-copy=false,true": "zero-copy=false 3 receive, zero-copy=true 3 receive, zero-copy=false 3 receive",
		"kill=none,member":     "kill=none 2 serve, kill=member 2 serve, kill=none 2 serve",
	} {
		got := briefly(planOfLists(t, line, tenRounds).Runs[:3], func(s *Scenario) string {
			if s.VariantOf != "flood, 64 B" && s.VariantOf != "flood receive, 64 B" {
				t.Errorf("%s is a variant of %q", s.Variant, s.VariantOf)
			}
			return fmt.Sprintf("%s %d %s", s.Variant, s.Senders, resultOf(*s, 1, 1).Via)
		})
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// Runs vary by 10 %, on a machine whose speed drifts by 50 % between the rounds.
func TestVariantsTellASlowdownFromNoise(t *testing.T) {
	testenv.NotShort(t)
	for _, line := range []string{"gso=on,on", "gso=on,on rate=1000"} {
		plan := planOfLists(t, line, tenRounds)
		for speed, want := range map[float64]string{1: noise, 0.7: slower, 1.5: faster} {
			chance := rand.New(rand.NewPCG(1, 2))
			right := 0
			for range 20 {
				var results []Result
				for round := range slices.Chunk(plan.Runs, 2) {
					drift := 0.5 * chance.NormFloat64()
					for i, factor := range []float64{1, speed} {
						factor *= math.Exp(drift + 0.1*chance.NormFloat64())
						results = append(results, resultOf(round[i], 1e6*factor, 100/factor))
					}
				}
				if contrasts(results)[0].variants[1].verdict == want {
					right++
				}
			}
			if right < 19 {
				t.Errorf("%s: a speed of %g was called %s in %d of 20 tries", line, speed, want, right)
			}
		}
	}
}

func TestSettingWithoutEffectIsNamedAndNotCompared(t *testing.T) {
	for line, want := range map[string]string{
		"socket=udp,raw":            "--socket was not in effect: no rights",
		"socket=raw,udp":            "the first variant lacks the figure",
		"gro=off,auto":              "--gro was not in effect",
		"receive-batch=64,1024":     "a host has 64",
		"receive-buffer=100,900000": "a host was granted",
		"zero-copy=false,true":      "bytes are copied",
		"guarantee=agreed,safe":     "does not have it",
	} {
		var results []Result
		for _, s := range planOfLists(t, line, func(q *Request) {
			if q.Lists[0].Flag == "guarantee" {
				q.Engines[0] = "raw"
			}
		}).Runs {
			r := resultOf(s, 1, 1)
			r.addState(&worker.State{GRO: "off", Batch: 64, Buffer: 4096, Fallback: map[string]string{"raw": "no rights"}[s.Socket]})
			results = append(results, r)
		}
		var table, page strings.Builder
		writeVariants(&table, results)
		testenv.Must(t, WriteReport(&page, gateOf(t, results).earlier))
		for _, text := range []string{strings.Join(strings.Fields(table.String()), " "), page.String()} {
			if !strings.Contains(text, want) || !strings.Contains(text, notCompared) || contrasts(results)[0].variants[1].ratio != 0 {
				t.Errorf("%s: want %q:%s", line, want, &table)
			}
		}
	}
}

func TestVariantsOfASweepAreComparedByTheirKnees(t *testing.T) {
	plan := planOfLists(t, "seal=off,on", func(q *Request) { q.Suites = []string{loadSuite} })
	var results []Result
	for _, s := range plan.Runs[:2] {
		results = append(results, modelled(&Plan{Runs: []Scenario{s}}, map[string]float64{"off": 9000, "on": 4500}[s.Seal])...)
	}
	if v := contrasts(results)[0].variants[1]; v.figure != "knee" || hundredths(v.ratio) != "0.50" || v.verdict != fewRounds {
		t.Error(v.cells())
	}
}
