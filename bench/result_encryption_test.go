package bench

import (
	"slices"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

func TestEachEngineThatCanEncryptDoes(t *testing.T) {
	plan := planOf(t, func(q *Request) {
		q.Engines = []string{"stampede", "replica", "corosync-knet", "raw", "corosync-udp", "raft"}
		q.Base.Lab, q.Base.Senders = true, 1
	})
	if got := briefly(plan.Runs, func(s *Scenario) string { return s.Seal }); got != "on, on, on, off, off, off" {
		t.Error(got)
	}
	if got := describeEncryption(plan.Runs); got != "The traffic is encrypted, except that of corosync-udp, raft, raw." {
		t.Error(got)
	}
}

func TestTablesAndPageStateTheEncryption(t *testing.T) {
	r := pacedResult(func(int, *worker.Outcome, *worker.Client) {})
	wantShown(t, r, "The traffic is encrypted.", true)
	r.Seal, r.asked.Seal = "off", "off"
	wantShown(t, r, "The traffic is not encrypted.", true)
}

func TestSuitesCompareTheCRCOnlyWithoutEncryption(t *testing.T) {
	plan := planOf(t, func(q *Request) { q.Suites = []string{"matrix"} })
	hasCRC := func(s Scenario) bool { return s.Check == "on" }
	if slices.ContainsFunc(plan.Runs, func(s Scenario) bool { return s.sealed() }) || 2*len(filter(plan.Runs, hasCRC)) != len(plan.Runs) {
		t.Errorf("%+v", plan.Runs)
	}
}

// A baseline of all suites from release 0.19.0 needs that flag.
func TestAllSuitesTakeSealOff(t *testing.T) {
	planOf(t, func(q *Request) {
		q.Suites, q.Base.Seal = []string{AllSuites}, "off"
		q.Given = func(flag string) bool { return flag == "seal" }
	})
}

func TestBaselineWithOtherEncryptionIsRefused(t *testing.T) {
	flood := func(seal string) Result {
		s := Default().named()
		s.Seal = seal
		return resultOf(s, 100, 0)
	}
	for format := range savedFormats {
		for _, c := range []struct{ before, now, want string }{{"off", "on", "--seal off"}, {"on", "off", "--seal on"}, {"on", "on", ""}, {"off", "off", ""}} {
			g := Gate{earlier: saveAndRead(t, format, flood(c.before))}
			var saved strings.Builder
			testenv.Must(t, savedFormats[format](&saved, []Result{flood(c.now)}))
			err := g.Compare(t.Context(), testenv.TempFile(t, "new", saved.String()), new(strings.Builder), "")
			if (err == nil) != (c.want == "") || err != nil && !strings.HasSuffix(err.Error(), c.want) {
				t.Errorf("%s, %+v: %v", format, c, err)
			}
		}
	}
}

func TestCSVWithoutTheColumnSealNeedsTheFlag(t *testing.T) {
	var saved strings.Builder
	testenv.Must(t, writeCSV(&saved, []Result{resultOf(Default().named(), 100, 0)}))
	var old []byte
	for line := range strings.Lines(saved.String()) {
		old = append(old, strings.Join(strings.Split(line, ",")[:slices.Index(csvHead, "seal")], ",")+"\n"...)
	}
	earlier, err := parseResults(old)
	testenv.Must(t, err)
	for _, given := range []bool{false, true} {
		g := Gate{earlier: earlier, SealGiven: given}
		if err := g.checkEncryption([]Scenario{Default()}); (err == nil) != given {
			t.Errorf("with --seal: %t: %v", given, err)
		}
	}
}

// The suite seal has each size with and without encryption, so that the other runs are found only when they are paired.
func TestOneSuiteWithBothEncryptionsDoesNotHideTheOthers(t *testing.T) {
	measured := func(seal string) (results []Result) {
		for _, s := range planOf(t, func(q *Request) { q.Suites, q.Base.Seal = []string{"seal", "loss"}, seal }).Runs {
			results = append(results, resultOf(s, 100, 100))
		}
		return results
	}
	if err := gateOf(t, measured("off")).compare(measured("on")).err(); err == nil || !strings.HasSuffix(err.Error(), "--seal off") {
		t.Error(err)
	}
}
