package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stampede/internal/sim"
	"stampede/internal/sim/situation"
	"stampede/internal/testkit/testenv"
	"stampede/internal/text/printable"
)

const (
	oneFault  = "even/crash/follower"
	twoFaults = "even/crash/follower/loss10/second/5"

	us = time.Microsecond
)

// gaps returns a simulator that answers seed n with the n-th gap in ms, and begins again after the last. A gap of 0 breaks a promise.
func gaps(ms ...time.Duration) func(string) (outcome, error) {
	return func(script string) (outcome, error) {
		seed, err := strconv.Atoi(regexp.MustCompile(`seed (\d+)`).FindStringSubmatch(script)[1])
		gap := ms[(seed-1)%len(ms)] * time.Millisecond
		if gap == 0 {
			return outcome{Problem: "parted"}, err
		}
		return outcome{Speed: sim.Speed{Gap: gap}}, err
	}
}

func always(s sim.Speed) func(string) (outcome, error) {
	return func(string) (outcome, error) { return outcome{Speed: s}, nil }
}

func fails(class string, at time.Duration) func(string) (outcome, error) {
	failure := sim.Failure{Class: class, At: at, Text: "details"}
	return func(string) (outcome, error) { return outcome{Problem: failure.Error()}, nil }
}

func refuses(string) (outcome, error) { return outcome{Refused: true, Problem: "unknown command"}, nil }

func compare(t *testing.T, name string, p pair) finding {
	t.Helper()
	s, err := situation.Parse(name)
	if err != nil {
		t.Fatal(err)
	}
	f, err := p.compare(s)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestOnlyALastingDifferenceIsConfirmed(t *testing.T) {
	for _, c := range []struct {
		name   string
		pair   pair
		want   verdict
		seeds  int
		severe bool
	}{
		{"the same", pair{revision: gaps(100), tree: gaps(100)}, similar, 1, false},
		{"thrice as bad, but within the margin", pair{revision: always(sim.Speed{Gap: 400 * us}), tree: always(sim.Speed{Gap: 1200 * us})}, similar, 1, false},
		{"one unlucky seed", pair{revision: gaps(100), tree: gaps(900, 100, 100)}, similar, 3, false},
		{"wide spreads that overlap", pair{revision: gaps(10, 10, 300), tree: gaps(300, 300, 10)}, similar, 15, false},
		{"always worse", pair{revision: gaps(100, 110), tree: gaps(300, 400)}, worse, 7, true},
		{"worse but for outliers", pair{revision: gaps(100), tree: gaps(300, 300, 300, 300, 300, 300, 90)}, worse, 15, true},
		{"always better", pair{revision: gaps(300), tree: gaps(100)}, better, 3, false},
		{"one lucky seed", pair{revision: gaps(300), tree: gaps(100, 300, 300)}, similar, 3, false},
		{"a new failure", pair{revision: gaps(100), tree: gaps(0)}, broken, 1, true},
		{"an old failure", pair{revision: gaps(100, 100, 0), tree: gaps(0)}, brokenBefore, 1, false},
		{"an old failure at another time", pair{revision: fails("parted", us), tree: fails("parted", 2*us)}, brokenBefore, 1, false},
		{"another kind of failure", pair{revision: fails("parted", us), tree: fails("panic in Step", us)}, broken, 1, true},
		{"a failure that the revision cannot try", pair{revision: refuses, tree: gaps(0)}, broken, 1, true},
		{"the revision fails", pair{revision: gaps(0), tree: gaps(100)}, unavailable, 1, false},
		{"other seeds", pair{revision: gaps(100), tree: gaps(100, 0), treeOffset: 1}, broken, 1, true},
	} {
		if f := compare(t, oneFault, c.pair); f.verdict != c.want || f.seeds != c.seeds || f.isSevere() != c.severe {
			t.Errorf("%s: verdict %d after %d seeds, severe: %v", c.name, f.verdict, f.seeds, f.isSevere())
		}
	}
}

func TestReportHasTheWorstFirstAndFailsOnlyForOrdinaryOnes(t *testing.T) {
	r := report{revision: "abc", accepted: []exception{{names: "^sparse/", columns: "gap-ms", factor: 4, reason: "it is the price of x"}}}
	r.add(compare(t, oneFault, pair{revision: gaps(100), tree: gaps(300)}))
	r.add(compare(t, twoFaults, pair{revision: gaps(100), tree: gaps(500)}))
	r.add(compare(t, "sparse/none/all", pair{revision: gaps(100), tree: gaps(400)}))
	r.add(compare(t, "busy/none/all", pair{revision: gaps(400), tree: gaps(100)}))
	r.add(compare(t, "lone/none/all", pair{revision: gaps(0), tree: gaps(100)}))
	r.add(compare(t, "flood/link40", pair{revision: always(sim.Speed{Goodput: 30, P50: 900 * us}), tree: always(sim.Speed{Goodput: 12, P50: 100 * us})}))
	var out strings.Builder
	r.print(&out)
	const want = `worse ×5 even/crash/follower/loss10/second/5
	gap-ms 100 → 500 (medians of 7; it has two faults)
	go run ./internal/sim/search -only even/crash/follower/loss10/second/5 abc
worse ×4 sparse/none/all
	gap-ms 100 → 400 (medians of 7; accepted: it is the price of x)
	go run ./internal/sim/search -only sparse/none/all abc
WORSE ×3 even/crash/follower
	gap-ms 100 → 300 (medians of 7)
	go run ./internal/sim/search -only even/crash/follower abc
worse ×2.5 flood/link40
	Mbit/s 30 → 12, of-link 0.854 → 0.342 (medians of 7; its links are slow)
	better: p50-ms 0.9 → 0.1
	go run ./internal/sim/search -only flood/link40 abc
abc cannot run lone/none/all
	seed 1: parted
healthy floods that get the smallest fraction of what their links allow:
	0.34 flood/link40
against abc, 5 compared: 4 worse, 1 better; 0 broken, 1 not comparable
`
	if out.String() != want || r.severe() != 1 {
		t.Errorf("%d are severe in\n%s", r.severe(), &out)
	}
}

func TestOnlyALargeLossThatIsNotAcceptedFails(t *testing.T) {
	type speed = sim.Speed
	const s = time.Second
	const priced = "flood/rack0.1/link10000"
	list := []exception{
		{names: "flood.*/rack", columns: "p50-ms own-ms", factor: 7, worst: 0.7, utilization: 0.9, reason: "a full link has a queue"},
		{names: "^stream64/", columns: "lag-ms", factor: 100, reason: "callers come first"},
	}
	for _, c := range []struct {
		what, name    string
		before, after speed
		severe        int
	}{
		{"a late repair", "busy/loss1/all", speed{P99: 450 * us}, speed{P99: 1700 * us}, 1},
		{"the same on slow links", "busy/loss1/all/link99", speed{P99: 450 * us}, speed{P99: 1700 * us}, 0},
		{"a quarter of a healthy flood", "flood/link10000", speed{Goodput: 8000}, speed{Goodput: 6000}, 1},
		{"the same with a fault", "flood/crash/follower/link10000", speed{Goodput: 8000}, speed{Goodput: 6000}, 0},
		{"the lag of a faulty host", "even/pauses/follower", speed{Lag: s}, speed{Lag: 4 * s}, 0},
		{"slower catching up", "callers8/returns900/follower/9s", speed{Lag: s}, speed{Lag: 4 * s}, 1},
		{"the same on slow links", "callers8/returns900/follower/link40/9s", speed{Lag: s}, speed{Lag: 4 * s}, 0},
		{"no catching up", "stream64/returns900/follower/link40/9s", speed{Goodput: 20, Lag: 6 * s}, speed{Goodput: 30, Lag: 10 * s}, 1},
		{"an accepted price", priced, speed{Goodput: 3000, P50: 100 * us}, speed{Goodput: 8700, P50: 600 * us}, 0},
		{"too large a factor", priced, speed{Goodput: 3000, P50: 50 * us}, speed{Goodput: 8700, P50: 600 * us}, 1},
		{"too large a value", priced, speed{Goodput: 3000, P50: 200 * us}, speed{Goodput: 8700, P50: 800 * us}, 1},
		{"the link is not full", priced, speed{Goodput: 3000, P50: 100 * us}, speed{Goodput: 3000, P50: 600 * us}, 1},
		{"a further column", priced, speed{P50: 100 * us, P99: 200 * us}, speed{Goodput: 8700, P50: 600 * us, P99: 600 * us}, 1},
		{"another name", "flood/link10000", speed{P50: 100 * us}, speed{Goodput: 8700, P50: 600 * us}, 1},
	} {
		r := report{accepted: list}
		r.add(compare(t, c.name, pair{revision: always(c.before), tree: always(c.after)}))
		if len(r.findings[worse]) != 1 || r.severe() != c.severe {
			t.Errorf("%s (%s): %d severe of %s", c.what, c.name, r.severe(), r.summary())
		}
	}
}

func TestYardstickListsTheTenWorstHealthyFloods(t *testing.T) {
	var r report
	same := always(sim.Speed{Goodput: 800})
	for gbit := 1; gbit <= 12; gbit++ {
		for _, kind := range []string{"flood", "flood/loss1/all", "even"} {
			r.add(compare(t, kind+"/link"+strconv.Itoa(1000*gbit), pair{revision: same, tree: same}))
		}
	}
	var out strings.Builder
	r.printUtilizations(&out)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n\t")[1:]
	if len(lines) != 10 || lines[0] != "0.08 flood/link12000" || lines[9] != "0.30 flood/link3000" {
		t.Errorf("got\n%s", &out)
	}
}

func TestYardstickListsTheTenWorstSteadyLoadsWithoutFailing(t *testing.T) {
	var r report
	for n := 1; n <= 12; n++ {
		same := always(sim.Speed{P99: time.Duration(n) * time.Millisecond})
		for _, place := range []string{"/follower", "/sequencer"} {
			r.add(compare(t, "steady/outage"+strconv.Itoa(n)+place, pair{revision: same, tree: same}))
		}
	}
	var out strings.Builder
	r.print(&out)
	const first, last = "(7 of 12 exceed the promised 5ms):\n\t12 steady/outage12/follower\n", "\t3 steady/outage3/follower\nagainst"
	if !strings.Contains(out.String(), first) || !strings.Contains(out.String(), last) || r.severe() != 0 {
		t.Errorf("%d are severe in\n%s", r.severe(), &out)
	}
}

func TestPromiseAloneNeedsTheRevisionOnlyAfterAFailure(t *testing.T) {
	s := search{root: "../../..", promise: true}
	if err := s.plan(); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		next, err := s.next()
		if err != nil {
			t.Fatal(err)
		}
		f, err := pair{tree: always(sim.Speed{P99: us})}.measure(next)
		if err != nil || f.verdict != measured || f.p99 != us {
			t.Errorf("%s: verdict %d, p99 %v, error %v", next.Name, f.verdict, f.p99, err)
		}
		f, err = pair{revision: gaps(100), tree: gaps(0)}.measure(next)
		if err != nil || f.verdict != broken {
			t.Errorf("%s: a new failure has the verdict %d, error %v", next.Name, f.verdict, err)
		}
	}
}

func TestListBelongsToTheLastRelease(t *testing.T) {
	text, err := os.ReadFile("../../suites/compat/released_test.go")
	if err != nil {
		t.Fatal(err)
	}
	commits := regexp.MustCompile(`\{"[0-9.]+", "([0-9a-f]{40})"\}`).FindAllSubmatch(text, -1)
	if last := string(commits[len(commits)-1][1]); !strings.HasPrefix(last, lastRelease) {
		t.Errorf("set lastRelease to %.8s, and empty the list accepted", last)
	}
	for _, e := range accepted {
		if _, err := regexp.Compile(e.names); err != nil || e.reason == "" || e.columns == "" || e.factor <= 1 {
			t.Errorf("%q lacks its reason, columns or factor, or is invalid: %v", e.names, err)
		}
		for name := range strings.FieldsSeq(e.columns) {
			if !slices.ContainsFunc(situation.Columns, func(c situation.Column) bool { return c.Name == name }) {
				t.Errorf("%q has the unknown column %q", e.names, name)
			}
		}
	}
}

// searchIn runs a search, and checks that it leaves no files.
func searchIn(t *testing.T, ctx context.Context, o options) (string, error) {
	t.Helper()
	scratch := t.TempDir()
	t.Setenv("TMPDIR", scratch)
	var out strings.Builder
	err := run(ctx, &out, printable.NewProgress(nil, false), o)
	if left, _ := os.ReadDir(scratch); len(left) > 0 {
		t.Errorf("the search has left %v", left)
	}
	return out.String(), err
}

func TestPlantedRegressionIsFound(t *testing.T) {
	testenv.Long(t)
	clone := filepath.Join(t.TempDir(), "clone")
	if out, err := exec.Command("git", "clone", "-q", "--shared", "../../..", clone).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	plant := filepath.Join(clone, "internal/protocol/role/chooser.go")
	text, err := os.ReadFile(plant)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(plant, []byte(strings.Replace(string(text), "total*3/4", "total", 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	o := options{root: clone, revision: "HEAD", limit: time.Hour, only: "sparse/none/all/1s busy200/none/all/zones5/last/1s"}
	out, err := searchIn(t, t.Context(), o)
	if !errors.Is(err, errSevere) || !strings.Contains(out, "-only busy200/none/all/zones5/last/1s HEAD\n") || strings.Contains(out, "-only sparse") {
		t.Errorf("the search ends with %v:\n%s", err, out)
	}
}

func TestLastReleaseRunsSituations(t *testing.T) {
	testenv.Long(t)
	o := options{root: "../../..", revision: lastRelease, limit: time.Hour, only: "sparse/none/all/1s commands/none/all/1s"}
	if out, err := searchIn(t, t.Context(), o); err != nil || !strings.Contains(out, " 2 compared") {
		t.Errorf("the search ends with %v:\n%s", err, out)
	}
}

func TestIncompleteSearchFails(t *testing.T) {
	testenv.Long(t)
	for want, o := range map[string]options{
		"nothing was compared":     {revision: lastRelease, limit: time.Nanosecond},
		"name a commit":            {revision: "no-such-revision", limit: time.Hour},
		"does not compile":         {revision: "1917d873", limit: time.Hour},
		`"nonsense" is not a part`: {revision: lastRelease, limit: time.Hour, only: "nonsense"},
	} {
		o.root = "../../.."
		if _, err := searchIn(t, t.Context(), o); err == nil || errors.Is(err, errSevere) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
