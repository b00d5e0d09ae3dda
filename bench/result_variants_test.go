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
		"hosts=2,4":                         "hosts=2 2 serve, hosts=4 4 serve, hosts=2 2 serve",
		"gso=on,on":                         "gso=on 3 serve, gso=on#2 3 serve, gso=on 3 serve",
		"zero-copy=false,true size=1000000": "zero-copy=false 3 receive, zero-copy=true 3 receive, zero-copy=false 3 receive",
		"kill=none,member":                  "kill=none 2 serve, kill=member 2 serve, kill=none 2 serve",
	} {
		got := briefly(planOfLists(t, line, tenRounds).Runs[:3], func(s *Scenario) string {
			if s.VariantOf != "flood, 64 B" && !strings.HasPrefix(s.VariantOf, "flood receive, ") {
				t.Errorf("%s is a variant of %q", s.Variant, s.VariantOf)
			}
			return fmt.Sprintf("%s %d %s", s.Variant, s.Senders, resultOf(*s, 1, 1).Via)
		})
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOrderOfAListDoesNotChangeTheRuns(t *testing.T) {
	for _, c := range []struct{ suite, one, other string }{
		{"", "hosts=3,4 kill=none,member", "kill=MEMBER,none hosts=4,3"},
		{"", "senders=1,2 pause=0,100ms", "senders=all,1 pause=100ms,0"},
		{"loss", "socket=udp,portable,ring", "socket=ring,portable,udp"},
	} {
		paths := func(line string) []string {
			return distinct(planOfLists(t, line, func(q *Request) { q.Suites = strings.Fields(c.suite) }).Runs, Scenario.path)
		}
		if one, other := paths(c.one), paths(c.other); !slices.Equal(one, other) {
			t.Errorf("%+v:\n%q\n%q", c, one, other)
		}
	}
}

func TestHugePlanIsRefusedBeforeItIsListed(t *testing.T) {
	q := ask(tenRounds)
	q.Sizes = make([]int, 10_000)
	q.Rates = make([]float64, 10_000)
	if _, err := q.Plan(); err == nil || !strings.Contains(err.Error(), "1,000,000,000 runs, and the limit is 100,000") {
		t.Error(err)
	}
}

// Runs vary by 10 %, on a machine whose speed drifts by 50 % between the rounds.
func TestVariantsTellASlowdownFromNoise(t *testing.T) {
	testenv.NotShort(t)
	for _, line := range []string{"gso=on,on", "gso=on,on rate=1000"} {
		plan := planOfLists(t, line, tenRounds)
		for speed, want := range map[float64]string{1: unsure, 0.7: slower, 1.5: faster} {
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
				if got := contrasts(results)[0].variants[1].verdict; got == want || got == similar && speed == 1 {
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
		"socket=udp,raw":               "--socket was not in effect: no rights",
		"socket=raw,udp":               "socket=udp takes the place of the first",
		"gro=off,auto":                 "--gro was not in effect",
		"receive-batch=64,1024":        "a host has 64",
		"receive-buffer=100,900000":    "a host was granted",
		"wait=auto,block":              "the same as wait=auto",
		"zero-copy=false,true,false":   "bytes are copied",
		"guarantee=agreed,safe,agreed": "does not have it",
	} {
		var results []Result
		for _, s := range planOfLists(t, line, func(q *Request) {
			if q.Lists[0].Flag == "guarantee" {
				q.Engines[0] = "raw"
			}
		}).Runs {
			r := resultOf(s, 1, 1)
			r.addState(&worker.State{GRO: "off", Wait: "block", Batch: 64, Buffer: 4096, Fallback: map[string]string{"raw": "no rights"}[s.Socket]})
			results = append(results, r)
		}
		var table, page strings.Builder
		writeVariants(&table, results)
		testenv.Must(t, writeReport(&page, gateOf(t, results).earlier))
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

func TestVariantsThatCanBeComparedGetAVerdict(t *testing.T) {
	for _, c := range []struct{ engine, line, want string }{
		{"replica", "stream=true via=auto,poll", "messages/s: , similar"},
		{"roundtrip", "via=auto,poll", "messages/s: , similar"},
		{"stampede", "wait=auto,spin", "messages/s: , similar"},
		{"stampede", "wait=auto,auto", "messages/s: , similar"},
		{"stampede", "socket=raw,udp,portable", "messages/s: not compared, , similar"},
		{"stampede", "kill=none,sequencer", "messages/s: , similar; gap: , slower"},
		{"stampede", "seal=on new-key=on,off", "messages/s: , similar; gap: , faster"},
		{"stampede", "rate=1000 pause=0,100ms", "gap: , slower"},
		{"stampede", "rate=1000 loss=0,50", "p50: , slower"},
		{"stampede", "rate=1000 loss=50,0", "p50: slower, ;"},
		{"stampede", "rate=1000 loss=50,60", "p50: not compared, not compared"},
	} {
		var results []Result
		for _, s := range planOfLists(t, c.line, func(q *Request) {
			q.Engines[0] = c.engine
			q.Repeat = minRounds
		}).Runs {
			r := resultOf(s, 1, 1)
			r.addState(&worker.State{Wait: strings.Replace(s.Wait, "auto", "block", 1), Fallback: map[string]string{"raw": "no rights"}[s.Socket]})
			r.RateNotReached = s.Loss > 0
			if s.disturbed() {
				r.GapMS = 100
			} else if s.compile().MeasuresGap {
				r.GapMS = 1
			}
			results = append(results, r)
		}
		got := ""
		for _, figure := range contrasts(results) {
			var verdicts []string
			for _, v := range figure.variants {
				verdicts = append(verdicts, v.verdict)
			}
			got += figure.variants[0].figure + ": " + strings.Join(verdicts, ", ") + "; "
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestVariantsWithEqualRatesDifferInCPUTime(t *testing.T) {
	var results []Result
	for i, s := range planOfLists(t, "seal=off,on", tenRounds).Runs {
		r := resultOf(s, 1000, 1)
		r.CPUNsPerDelivery = float64(500 + 200*(i%2) + i)
		results = append(results, r)
	}
	if all := contrasts(results); len(all) != 2 || all[0].variants[1].verdict != similar || all[1].variants[1].verdict != moreCPU {
		t.Errorf("%+v", all)
	}
}

func TestVariantHasOneRateAndEachWarningAppearsOnce(t *testing.T) {
	var results []Result
	for _, s := range planOfLists(t, "socket=udp,raw", func(q *Request) { q.Repeat = 3 }).Runs {
		r := resultOf(s, []float64{1000, 2000, 32000}[s.Repetition-1], 1)
		r.addState(&worker.State{Fallback: map[string]string{"raw": "no rights"}[s.Socket]})
		r.CPUNsPerDelivery = 1
		r.LackedCPU = fmt.Sprint("lacked CPU time ", s.Repetition)
		results = append(results, r)
	}
	var table, page strings.Builder
	writeSummary(&table, results, false)
	writeCaveats(&table, results)
	writeVariants(&table, results)
	testenv.Must(t, writeReport(&page, results))
	for i, text := range []string{table.String(), page.String()} {
		for word, want := range map[string]int{"lacked": 1, "no rights": 1, "4,000": 3} { // two rows of runs, and one variant
			if got := strings.Count(text, word); got != want {
				t.Errorf("output %d has %q %d times, want %d", i, word, got, want)
			}
		}
	}
}

func TestRoundsOfVariantsAreOneLineOfProgress(t *testing.T) {
	var out strings.Builder
	b := newBench(Options{Plan: planOfLists(t, "seal=off,on", tenRounds), Progress: &out})
	for i := range 2 {
		b.progress.showStep(b.step(b.Runs, i))
		b.progress.show(&b.Runs[i], 1, 1)
	}
	if out.String() != "round 1 of 10\n" {
		t.Errorf("%q", &out)
	}
}

func TestCompressionIsJudgedByTheBytesOnTheWire(t *testing.T) {
	var results []Result
	for _, s := range planOfLists(t, "compress=off,s2,zstd", tenRounds).Runs {
		r := resultOf(s, 1000, 0)
		r.WireBytesPerMessage = map[string]float64{"off": 8000, "s2": 8000, "zstd": 2000}[s.Compress] + float64(len(results)%2)
		results = append(results, r)
	}
	var out strings.Builder
	writeVariants(&out, results)
	text := strings.Join(strings.Fields(out.String()), " ")
	if !strings.Contains(text, "0.25 fewer bytes compress=s2 saves next to nothing") || strings.Contains(text, "zstd saves") {
		t.Error(out.String())
	}
}
