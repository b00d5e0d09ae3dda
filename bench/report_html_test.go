package bench

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// The report has a chart for each thing that can be compared, and names what was wrong.
func TestReport(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	var runs []Scenario
	for _, size := range []int{64, 1350} {
		for repetition := range 2 {
			s := short()
			s.Suite, s.Size, s.Repetition = "flood", size, repetition+1
			runs = append(runs, s)
		}
	}
	s := short()
	s.Suite, s.Rate, s.Duration = "latency", 500, 100*time.Millisecond
	runs = append(runs, s.named())
	var results []Result
	for _, s := range runs {
		r := runOnce(t, &s, newHub(s.Hosts).start)
		r.RateNotReached = false // on a busy machine
		results = append(results, r)
	}
	var page bytes.Buffer
	if err := writeReport(&page, results); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Checked in all 5 runs: ", "<dt>date</dt>", "<h2>flood</h2>", "<h3>Throughput</h3>", "<h2>latency</h2>", "<h3>Latency by percentile</h3>", "<h3>Latency over time</h3>"} {
		if strings.Count(page.String(), want) != 1 {
			t.Errorf("%q is not there once", want)
		}
	}
	results[0].Error = "host 2 died"
	var table bytes.Buffer
	if err := writeCSV(&table, results); err != nil {
		t.Fatal(err)
	}
	lines, err := csv.NewReader(&table).ReadAll() // which checks that they have the same number of fields
	if err != nil || len(lines) != 6 || !strings.HasSuffix(lines[1][16], "host 2 died") || lines[5][8] != "500" {
		t.Errorf("%v: %q", err, lines)
	}
	page.Reset()
	if err := writeReport(&page, results); err != nil || !strings.Contains(page.String(), "1 of 5 runs failed") || !strings.Contains(page.String(), "host 2 died") {
		t.Errorf("%v: the failed run is not named", err)
	}
}

func TestReportHasOnlyRatiosThatAreQuotientsOfItsFigures(t *testing.T) {
	results := []Result{
		floodOf("stampede", 1, 300), floodOf("raw", 1, 1000), floodOf("stampede", 2, 300), floodOf("raw", 2, 600),
	}
	relate(results)
	for runs, want := range map[int]bool{2: true, 4: false} {
		head := sectionOf(results[:runs]).Tables[0].Head
		if slices.Contains(head, "÷raw") != want {
			t.Errorf("%d runs have the columns %q", runs, head)
		}
	}
}

func TestReportGivesEachLatencyItsUnit(t *testing.T) {
	r := resultOf(Default().named(), 1000, 1_179_549.2)
	if row := fmt.Sprint(sectionOf([]Result{r}).Tables[1].Rows); !strings.Contains(row, "1.18 s") || strings.Contains(row, "1179549") {
		t.Error(row)
	}
}

// What happens in the course of a run is not said of another one, which may also last longer.
func TestTimeCharts(t *testing.T) {
	var results []Result
	for _, change := range []func(*Scenario){
		func(s *Scenario) { s.Rate = 100 },
		func(s *Scenario) { s.Kill = "sequencer" },
		func(s *Scenario) { s.Join, s.Duration = 1000, 15*time.Second },
	} {
		s := Default()
		change(&s)
		r := newResult(&s, Environment{})
		r.LatencyUS, r.peaks[0] = oneSecond(), 1
		results = append(results, r)
	}
	got := ""
	for _, c := range timeCharts(results) {
		got += fmt.Sprintf("%s: %.2f s, %d lines; ", c.Marks[0].Text, c.At[1]*worker.Parts, len(c.Lines))
	}
	if want := "a host joins: 15.00 s, 1 lines; the sequencer is killed: 3.00 s, 1 lines; "; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if all := timeCharts(results[:1]); len(all) != 1 || all[0].Marks != nil {
		t.Errorf("without an event: %+v", all)
	}
}
