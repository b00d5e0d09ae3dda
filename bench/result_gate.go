package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"golang.org/x/perf/benchmath"

	"stampede/bench/internal/worker"
	"stampede/internal/text/input"
	"stampede/internal/text/table"
)

// Gate finds regressions against earlier results.
type Gate struct {
	// Tolerance is the percentage by which a run may be slower. The speed of a machine drifts between two benches,
	// which the repetitions within each do not show.
	Tolerance float64

	earlier []Result
}

// Read reads the earlier results from a file that WriteJSON of any release has written.
func (g *Gate) Read(ctx context.Context, path string) error {
	text, err := input.TextFile(ctx, path, "file with results", maxResultBytes)
	if err != nil {
		return err
	}
	if g.earlier, err = parseResults(text); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// measure is one figure of a run, with its value in each repetition that has it.
type measure struct {
	key         string // equal for equal settings and figures, whatever the suite and the release
	run, figure string
	isRate      bool // whether it is a throughput, and not a time in µs
	gated       bool // whether a slowdown of this figure counts as a regression
	values      []float64
}

// missedRate is the value of a repetition whose rate was not reached. It ranks as slower than any measured time.
const missedRate = 10 * float64(worker.MaxLatency) / 1e3

// missed reports whether the rate was not reached in at least half of the repetitions.
func (m measure) missed() bool { return !m.isRate && median(m.values) >= missedRate/2 }

// slowerBy returns m as it would be on a machine that is slower by a factor.
func (m measure) slowerBy(factor float64) measure {
	if m.isRate {
		factor = 1 / factor
	}
	m.values = slices.Clone(m.values)
	for i := range m.values {
		m.values[i] *= factor
	}
	return m
}

// measures returns the figures that are compared.
func measures(results []Result) (all []measure) {
	key := func(r *Result) string {
		return fmt.Sprintf("%s/socket-fallback=%t/timed-from-sending=%t/suite-load=%t/",
			r.reported().canonical().path(), r.SocketFallback != "", r.timedFromSending, r.Suite == loadSuite)
	}
	for _, runs := range groupBy(pointers(results), key) {
		r := runs[0]
		add := func(figure string, isRate, gated bool, of func(*Result) float64) {
			m := measure{key: key(r) + figure, run: r.about() + ", " + bytesOf(&r.Scenario), figure: figure,
				isRate: isRate, gated: gated && !r.Peer()}
			for _, r := range runs {
				if r.RateNotReached {
					m.values = append(m.values, missedRate)
				} else if v := of(r); r.hasGap() && (v > 0 || isRate) {
					m.values = append(m.values, v)
				}
			}
			all = append(all, m)
		}
		switch {
		case r.Suite == loadSuite: // only its knees, because each bench finds other rates
		case r.disturbed():
			add("gap", false, true, func(r *Result) float64 { return r.GapMS * 1e3 })
		case r.Rate == 0:
			add("messages/s", true, true, func(r *Result) float64 { return r.DeliveredPerS })
		default:
			add("p50", false, true, func(r *Result) float64 { return r.LatencyUS.p50() })
			if r.timesOthers() {
				exact := r.ClockUncertaintyUS < r.LatencyOthersUS.p50()/10
				add("p50 others", false, exact, func(r *Result) float64 { return r.LatencyOthersUS.p50() })
			}
			add("p99", false, false, func(r *Result) float64 { return r.LatencyUS.p99() })
		}
	}
	for _, s := range sweeps(results) {
		if r := s[0]; r.Suite == loadSuite {
			unit, _ := r.unit()
			settings := r.reported().canonical()
			settings.Rate = 0
			m := measure{key: settings.path() + "/p99=" + span(r.P99BoundUS),
				run: unit + ", " + r.seriesLabel(), figure: "knee", isRate: true, gated: !r.Peer()}
			for _, knee := range s.knees() {
				m.values = append(m.values, knee.load())
			}
			all = append(all, m)
		}
	}
	return all
}

// whyUnmatched names the settings in which m differs from an earlier measure of the same name.
func (m measure) whyUnmatched(earlier []measure) string {
	i := slices.IndexFunc(earlier, func(old measure) bool { return old.run == m.run && old.figure == m.figure })
	if i < 0 {
		return "not in the earlier file"
	}
	only := func(a, b string) string {
		own := slices.DeleteFunc(strings.Split(a, "/"), func(word string) bool { return strings.Contains(b+"/", word+"/") })
		return cmp.Or(strings.Join(own, " "), "the default")
	}
	return fmt.Sprintf("it has %s, and the earlier run %s", only(m.key, earlier[i].key), only(earlier[i].key, m.key))
}

// comparison is the result of a Gate.
type comparison struct {
	rows        [][]string // one row for each compared figure, with the columns of comparisonHead
	notes       []string
	regressions int
	tooFew      bool // whether a figure has too few repetitions for the U test
}

var comparisonHead = []string{"run", "figure", "before", "now", "change", "confidence", "verdict"}

func (g *Gate) compare(results []Result) *comparison {
	c, earlier := &comparison{}, measures(g.earlier)
	skip := func(m measure, why string) {
		if note := fmt.Sprintf("not compared: %s: %s", m.run, why); !slices.Contains(c.notes, note) {
			c.notes = append(c.notes, note)
		}
	}
	var pairs [][2]measure
	gated := 0
	for _, m := range measures(results) {
		i := slices.IndexFunc(earlier, func(old measure) bool { return old.key == m.key })
		if i < 0 {
			skip(m, m.whyUnmatched(earlier))
			continue
		}
		switch old := earlier[i]; {
		case m.values == nil || old.values == nil || median(old.values) == 0:
			skip(m, "one of the benches has no "+m.figure)
		case old.missed():
			skip(m, "the earlier bench did not reach the rate")
		default:
			if pairs = append(pairs, [2]measure{old, m}); m.gated {
				gated++
			}
		}
		earlier = slices.Delete(earlier, i, i+1)
	}
	for _, m := range earlier {
		skip(m, "only in the earlier file")
	}
	// All figures share a risk of 5 % for a false alarm (Bonferroni). The test is two-sided, and only one side alarms.
	alpha := 2 * 0.05 / float64(max(2, gated))
	for _, p := range pairs {
		c.add(p[0], p[1], alpha, 1+g.Tolerance/100)
	}
	if slices.ContainsFunc(g.earlier, func(r Result) bool { return r.LackedCPU != "" }) {
		c.notes = append(c.notes, "Some of the earlier runs lacked CPU time, which may hide a regression.")
	}
	if c.tooFew {
		c.notes = append(c.notes, "With so few repetitions, a figure can be up to twice as slow without failing. "+
			"Run both benches with --repeat 10.")
	}
	return c
}

func sample(values []float64) *benchmath.Sample {
	return benchmath.NewSample(values, &benchmath.DefaultThresholds)
}

func median(values []float64) float64 {
	return benchmath.AssumeNothing.Summary(sample(values), 0.95).Center
}

// logSample returns the logarithms of values, which are closer to a normal distribution than times and rates are.
func logSample(values []float64) *benchmath.Sample {
	logs := make([]float64, len(values))
	for i, v := range values {
		logs[i] = math.Log1p(max(0, v))
	}
	return sample(logs)
}

// lowestP returns the p-value of the U test for two samples that do not overlap.
func lowestP(n, m int) float64 {
	p := 2.
	for i := 1; i <= n; i++ {
		p *= float64(i) / float64(m+i)
	}
	return p
}

// add compares two measures. A slowdown by a factor above limit is a regression, if its p-value is at most alpha.
// If the repetitions are so few that the U test cannot reach alpha, Welch's t-test takes its place. That needs a
// variance, so it then also counts if each repetition is twice as slow as each earlier one.
func (c *comparison) add(old, m measure, alpha, limit float64) {
	before, after := median(old.values), median(m.values)
	slowdown, least, format := after/before, slices.Min(m.values)/slices.Max(old.values), span
	if m.isRate {
		slowdown, least, format = before/after, slices.Min(old.values)/slices.Max(m.values), grouped
	}
	if slowdown > limit && !m.missed() {
		old = old.slowerBy(math.Sqrt(limit)) // drift alone makes a difference significant, so the test allows for some
	}
	test := benchmath.AssumeNothing.Compare(sample(old.values), sample(m.values))
	verdict, tooFew := "ok", lowestP(test.N1, test.N2) > alpha
	if tooFew {
		test = benchmath.AssumeNormal.Compare(logSample(old.values), logSample(m.values))
	}
	switch {
	case !m.gated:
		verdict = "not judged"
	case slowdown > limit && (test.P <= alpha || tooFew && least >= 2):
		verdict = "SLOWER"
		c.regressions++
	case tooFew:
		verdict = "unsure"
		c.tooFew = true
	case slowdown > limit:
		verdict = "unsure"
	case slowdown < 1/limit && test.P <= alpha:
		verdict = "faster"
	}
	present, change := format(after), fmt.Sprintf("%+.1f %%", 100*(after/before-1))
	if m.missed() {
		present, change = "rate not reached", "-"
	}
	c.rows = append(c.rows, []string{m.run, m.figure, format(before), present, change, test.String(), verdict})
}

func (c *comparison) err() error {
	switch {
	case c.rows == nil:
		return errors.New("nothing was compared: give the flags of the earlier bench")
	case c.regressions > 0:
		return fmt.Errorf("regression: %d of %d figures are worse than before", c.regressions, len(c.rows))
	}
	return nil
}

func (c *comparison) write(w io.Writer) {
	var t table.Table
	for _, r := range append([][]string{comparisonHead}, c.rows...) {
		t.Row(r[0], r[1], r[2], r[3], r[4], r[5], r[6])
	}
	fmt.Fprintf(w, "\nMedians, against the earlier results:\n%s", &t)
	writeWrapped(w, "", c.notes...)
}
