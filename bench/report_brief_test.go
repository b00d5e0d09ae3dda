package bench

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"stampede/internal/testkit/testenv"
)

// The table fits on a terminal, whatever is run, and ends with a sentence about what was checked.
func TestBriefTable(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	for _, suite := range append(Suites, namedSuite{Name: AllSuites}) {
		plan := planOf(t, func(q *Request) {
			q.Suites, q.Base.Lab, q.Base.Hosts, q.Repeat = []string{suite.Name}, true, 4, 2
			q.Engines = []string{"stampede", "raw"}
		})
		var b bytes.Buffer
		table := newRunTable(&b, plan.Runs, false)
		table.begin(&plan.Base, plan.Runs, Environment{Version: "0.2.0+0123456789ab.dirty"})
		var results []Result
		for _, s := range plan.Runs {
			r := resultOf(s, 12_345_678, 123.4)
			r.LatencyUS.P99, r.PerHost = 1234567.8, []HostResult{{Delivered: 1000}}
			r.LackedCPU = machineTime{busy: 1, total: 1}.shortage(0, 100, false)
			if s.disturbed() {
				r.GapMS = 1234
			}
			results = append(results, r)
			table.suite(s.Suite)
			table.row(&r)
		}
		relate(results)
		writeSummary(&b, results, false)
		writeChecked(&b, results)
		writeCaveats(&b, results)
		for line := range strings.Lines(b.String()) {
			if n := utf8.RuneCountInString(line); n > 81 {
				t.Errorf("suite %s: a line of %d characters: %s", suite.Name, n-1, line)
			}
		}
		if !strings.Contains(b.String(), "   123 µs   1.23 s") || suite.Name != "echo" && !strings.Contains(b.String(), "12,345,678") {
			t.Errorf("suite %s: no figures in\n%s", suite.Name, &b)
		}
	}
}

func TestSweepOfSizesHasMegabytes(t *testing.T) {
	var runs []Scenario
	var results []Result
	for _, size := range []int{64, 1 << 20} {
		s := Default()
		s.Size = size
		s.Repetition = 1
		runs = append(runs, s.named())
		r := resultOf(s.named(), 1000, 1)
		r.MBPerS = 1048.6
		results = append(results, r)
	}
	var rows, medians bytes.Buffer
	newRunTable(&rows, runs, false).row(&results[1])
	writeSummary(&medians, results, false)
	for _, text := range []string{rows.String(), medians.String()} {
		if !strings.Contains(text, "MB/s") || !strings.Contains(text, "1048.6") {
			t.Error(text)
		}
	}
}

func TestWhatWasChecked(t *testing.T) {
	run := func(change func(*Result)) Result {
		r := resultOf(Default().named(), 1, 1)
		r.PerHost = []HostResult{{Delivered: 1000}}
		change(&r)
		return r
	}
	good := run(func(*Result) {})
	wrong := run(func(r *Result) { r.Lost = 1 })
	sockets := run(func(r *Result) { r.Engine = "raw" })
	for want, results := range map[string][]Result{
		"":         {wrong},
		"this run": {good},
		"all 2 runs: each host received the same 2,000 messages in the same order.":            {good, good},
		"1 of 2 runs: each host received the same 1,000 messages in the same order.":           {good, wrong},
		"all 2 runs of Stampede: each host received the same 2,000 messages":                   {good, sockets, good},
		"this run of the sockets alone: all that was sent has arrived. They promise no order.": {sockets},
		"each host applied the same 1,500 commands": {run(func(r *Result) {
			r.Engine = "replica"
			r.PerHost = append(r.PerHost, HostResult{Delivered: 500})
		})},
		"the one run whose order can be seen":        {good, run(func(r *Result) { r.Engine = "etcd" })},
		"each survivor":                              {run(func(r *Result) { r.Kill = "sequencer" })},
		"in the order that their guarantee promises": {good, run(func(r *Result) { r.Guarantee = "fifo" })},
	} {
		var b bytes.Buffer
		if writeChecked(&b, results); !strings.Contains(strings.ReplaceAll(b.String(), "\n", " "), want) || (want == "") != (b.Len() == 0) {
			t.Errorf("%q, want %q", &b, want)
		}
	}
}

func TestSpan(t *testing.T) {
	for us, want := range map[float64]string{0.5: "0.5 µs", 62.34: "62.3 µs", 999.4: "999 µs", 999.6: "1 ms", 1758: "1.76 ms", 999_600: "1 s", 12_345_678: "12.3 s"} {
		if got := span(us); got != want {
			t.Errorf("%g µs is written %s, want %s", us, got, want)
		}
	}
}
