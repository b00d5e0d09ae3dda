package bench

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// distinctRuns returns n runs that differ by what vary does with their number.
func distinctRuns(n int, vary func(s *Scenario, i int)) (results []Result) {
	for i := range n {
		s := Default()
		vary(&s, i)
		results = append(results, resultOf(s.named(), 1000, 100))
	}
	return results
}

func TestComparingAllocatesInProportionToTheRuns(t *testing.T) {
	bytesForEach := func(n int) int64 {
		results := restored(distinctRuns(n, func(s *Scenario, i int) { s.Size = 64 + i }))
		before := totalAllocated()
		if c := (&Gate{earlier: results[:n*3/4]}).compare(results[n/4:]); len(c.rows) != n/2 {
			t.Fatalf("%d of %d common runs are compared", len(c.rows), n/2)
		}
		return (totalAllocated() - before) / int64(n)
	}
	if few, many := bytesForEach(200), bytesForEach(3200); many > 2*few {
		t.Errorf("a run takes %d bytes among few, and %d among many", few, many)
	}
}

func TestSearchForTheClosestRunIsLimitedAndSaysSo(t *testing.T) {
	testenv.NotShort(t)
	const n = 500
	earlier := restored(distinctRuns(n, func(s *Scenario, i int) { s.Buffer = 1<<20 + i }))
	later := restored(distinctRuns(n, func(s *Scenario, i int) { s.Buffer = 2<<20 + i }))
	c := (&Gate{earlier: earlier}).compare(later)
	if len(c.rows) != maxLoosePairs/n || !strings.Contains(fmt.Sprint(c.notes), "too many runs") {
		t.Errorf("%d rows, and the last notes are %q", len(c.rows), c.notes[len(c.notes)-5:])
	}
}

func TestComparisonEndsWithItsContext(t *testing.T) {
	results := restored(distinctRuns(200, func(s *Scenario, i int) { s.Size = 64 + i }))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	testenv.Retry(t, func() error { // If this goroutine is preempted, the comparison can finish first.
		if _, err := (&Gate{earlier: results}).compareWithin(ctx, results); err != context.Canceled {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
}

func totalAllocated() int64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.TotalAlloc)
}

// A run of CSV that gets no partner counts as having other settings, and then its regression would not show.
func TestComparisonFailsIfTooManyRunsOfCSVHaveOtherNames(t *testing.T) {
	testenv.NotShort(t)
	const n = 460
	runs := func(suite string, lastRate float64) (results []Result) {
		for i := range n {
			s := Default()
			s.Suite, s.Name, s.Buffer = suite, fmt.Sprint("flood ", i), 1<<20+i
			rate := 1e6
			if i == n-1 {
				rate = lastRate
			}
			results = append(results, resultOf(s, rate, 0))
		}
		return results
	}
	var file strings.Builder
	testenv.Must(t, writeCSV(&file, runs("quick", 1e6)))
	earlier, err := parseResults([]byte(file.String()))
	testenv.Must(t, err)
	c := (&Gate{Tolerance: 20, earlier: earlier}).compare(runs("", 1e3))
	if err := c.err(); err == nil || !strings.Contains(err.Error(), "JSON") {
		t.Errorf("the error is %v, with %d regressions in %d rows", err, c.regressions, len(c.rows))
	}
}
