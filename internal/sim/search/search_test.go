package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
		{"thrice as bad, but within the margin", pair{revision: gaps(2), tree: gaps(6)}, similar, 1, false},
		{"one unlucky seed", pair{revision: gaps(100), tree: gaps(900, 100, 100)}, similar, 3, false},
		{"wide spreads that overlap", pair{revision: gaps(10, 10, 300), tree: gaps(300, 300, 10)}, similar, 15, false},
		{"always worse", pair{revision: gaps(100, 110), tree: gaps(300, 400)}, worse, 7, true},
		{"worse but for outliers", pair{revision: gaps(100), tree: gaps(300, 300, 300, 300, 300, 300, 90)}, worse, 15, true},
		{"always better", pair{revision: gaps(300), tree: gaps(100)}, better, 3, false},
		{"one lucky seed", pair{revision: gaps(300), tree: gaps(100, 300, 300)}, similar, 3, false},
		{"a new failure", pair{revision: gaps(100), tree: gaps(0)}, broken, 1, true},
		{"an old failure", pair{revision: gaps(100, 100, 0), tree: gaps(0)}, brokenBefore, 1, false},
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
	r := report{revision: "abc", accepted: []exception{{"^flood/", "it is the price of x"}}}
	r.add(compare(t, oneFault, pair{revision: gaps(100), tree: gaps(300)}))
	r.add(compare(t, twoFaults, pair{revision: gaps(100), tree: gaps(500)}))
	r.add(compare(t, "flood/none/all", pair{revision: gaps(100), tree: gaps(400)}))
	r.add(compare(t, "busy/none/all", pair{revision: gaps(400), tree: gaps(100)}))
	r.add(compare(t, "lone/none/all", pair{revision: gaps(0), tree: gaps(100)}))
	var out strings.Builder
	r.print(&out)
	const want = `worse ×5 even/crash/follower/loss10/second/5
	gap-ms 100 → 500 (medians of 7; it has two faults)
	go run ./internal/sim/search -only even/crash/follower/loss10/second/5 abc
worse ×4 flood/none/all
	gap-ms 100 → 400 (medians of 7; accepted: it is the price of x)
	go run ./internal/sim/search -only flood/none/all abc
WORSE ×3 even/crash/follower
	gap-ms 100 → 300 (medians of 7)
	go run ./internal/sim/search -only even/crash/follower abc
abc cannot run lone/none/all
	seed 1: parted
against abc, 4 compared: 3 worse, 1 better; 0 broken, 1 not comparable
`
	if out.String() != want || r.severe() != 1 {
		t.Errorf("%d are severe in\n%s", r.severe(), &out)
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
		if _, err := regexp.Compile(e.names); err != nil || e.reason == "" {
			t.Errorf("%q has no reason, or is invalid: %v", e.names, err)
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
	if !errors.Is(err, errSevere) || !strings.Contains(out, "-only busy200/none/all/zones5/last/1s HEAD\n") || strings.Contains(out, "sparse") {
		t.Errorf("the search ends with %v:\n%s", err, out)
	}
}

func TestEachReleaseWithASimulatorRunsSituations(t *testing.T) {
	testenv.Long(t)
	for _, revision := range []string{"1917d873", lastRelease} {
		o := options{root: "../../..", revision: revision, limit: time.Hour, only: "sparse/none/all/1s commands/none/all/1s"}
		if out, err := searchIn(t, t.Context(), o); err != nil || !strings.Contains(out, " 2 compared") {
			t.Errorf("%s: the search ends with %v:\n%s", revision, err, out)
		}
	}
}

func TestIncompleteSearchFails(t *testing.T) {
	testenv.Long(t)
	for want, o := range map[string]options{
		"nothing was compared":     {revision: lastRelease, limit: time.Nanosecond},
		"name a commit":            {revision: "no-such-revision", limit: time.Hour},
		"cannot run situations":    {revision: "c7ef9c5d", limit: time.Hour},
		`"nonsense" is not a part`: {revision: lastRelease, limit: time.Hour, only: "nonsense"},
	} {
		o.root = "../../.."
		if _, err := searchIn(t, t.Context(), o); err == nil || errors.Is(err, errSevere) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
