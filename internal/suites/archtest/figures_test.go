package archtest

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/template"

	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/testenv"
)

// The measured figures in the documents are those of the recording. bench/results/figures.tmpl has their text, in
// templates that are named "DOCUMENT PART".
func TestFiguresAreThoseOfTheRecording(t *testing.T) {
	r := readRecording(t)
	parts, err := template.New("figures.tmpl").Funcs(template.FuncMap{
		"rate":        r.column("delivered_per_s", 1),
		"p50":         r.column("p50_us", 1),
		"p99":         r.column("p99_us", 1),
		"readP50":     r.column("reads_p50_us", 1),
		"readP99":     r.column("reads_p99_us", 1),
		"cpuMicros":   r.column("cpu_ns_per_delivery", 1000),
		"p50Millis":   r.column("p50_us", 1000),
		"p99Millis":   r.column("p99_us", 1000),
		"maxMillis":   r.column("max_us", 1000),
		"probeMillis": r.column("probe_p50_us", 1000),
		"probeTail":   r.column("probe_p99_us", 1000),
		"linkShare":   r.column("link_share_percent", 1),
		"dropped":     r.column("link_dropped_percent", 1),
		"gap":         r.column("gap_ms", 1),
		"perSend":     r.column("datagrams_per_send", 1),
		"perReceive":  r.column("datagrams_per_receive", 1),
		"megabits":    r.column("mb_per_s", 1./8),
		"cpuPerByte":  r.column("cpu_ns_per_byte", 1),
		"value":       r.column("value", 1),
		"lessOrMore":  rounds.lessOrMore,
		"rival":       rounds.rivalOf,
		"ratio":       rounds.dividedBy,
		"median":      rounds.median,
		"spread":      rounds.spread,
		"highest":     rounds.highest,
		"seconds":     r.seconds,
		"hosts":       r.hosts,
		"latency":     r.latency,
		"loadChart":   r.loadChart,
		"simulated":   simulated,
		"runs":        r.count,
		"environment": r.environment,
		"later":       r.later,
		"directory":   func() string { return filepath.Base(r.dir) },
	}).ParseFiles(root + "bench/results/figures.tmpl")
	testenv.Must(t, err)
	for _, part := range parts.Templates() {
		document, name, ok := strings.Cut(part.Name(), " ")
		if !ok {
			continue
		}
		var text strings.Builder
		testenv.Must(t, part.Execute(&text, nil))
		want := ""
		for line := range strings.Lines(text.String()) {
			if strings.Contains(line, unknown) {
				t.Logf("left out of %s, because the recording lacks a run: %s", document, line)
			} else {
				want += line
			}
		}
		doctest.Generated(t, root+document, "make figures # "+name, want, *update)
	}
}

func TestRoundsAreSummarized(t *testing.T) {
	for _, c := range []struct {
		rounds rounds
		want   string
	}{
		{rounds{4_535_217, 7_604_026, 4_473_105}, "4.5 million (4.5–7.6)"},
		{rounds{1_458_224, 616_471, 954_047}, "950,000 (620,000–1.5 million)"},
		{rounds{999_999}, "1.0 million"},
		{rounds{9.96, 0, 0.333}, "5.1 (0.33–10)"},
		{rounds{0}, unknown},
		{rounds{10, 30, 0, 8}.dividedBy(rounds{5, 10, 7, 0}), "2.5 (2.0–3.0)"},
	} {
		if got := c.rounds.spread(); got != c.want {
			t.Errorf("%v is shown as %q, want %q", c.rounds, got, c.want)
		}
	}
}

func TestDifferenceIsClaimedOnlyIfAllRoundsAgree(t *testing.T) {
	for want, ratios := range map[string]rounds{
		"less":                             {0.8, 0, 0.99},
		"more":                             {1.01, 1.3},
		"neither measurably less nor more": {0.7, 0.8, 1.1},
		unknown:                            {0},
	} {
		if got := ratios.lessOrMore(); got != want {
			t.Errorf("%v is shown as %q, want %q", ratios, got, want)
		}
	}
}

func TestLeadWithinTheNoiseIsCalledThat(t *testing.T) {
	ours := rounds{10, 20, 30}
	for want, theirs := range map[string]rounds{
		"19/s": {9, 19, 29},
		"21/s": {11, 21, 31},
		"12/s (within the noise of Stampede's figure)": {11, 12, 13},
		unknown: nil,
	} {
		if got := theirs.rivalOf("/s", ours); got != want {
			t.Errorf("%v is shown as %q, want %q", theirs, got, want)
		}
	}
}

// recording is a directory that bench/results/record.sh has written.
type recording struct {
	dir   string
	facts string // contents of environment.txt
	runs  []run
}

// run is a row of a CSV file, by the names of the columns.
type run map[string]string

// number returns the value of a column, or 0 if it has none.
func (r run) number(column string) float64 {
	v, _ := strconv.ParseFloat(r[column], 64)
	return v
}

func readRecording(t *testing.T) *recording {
	t.Helper()
	files, err := filepath.Glob(root + "bench/results/*/*.csv")
	if err != nil || files == nil || filepath.Dir(files[0]) != filepath.Dir(files[len(files)-1]) {
		t.Fatalf("bench/results must have one recording with CSV files, and has %q (%v)", files, err)
	}
	r := &recording{dir: filepath.Dir(files[0])}
	facts, err := os.ReadFile(filepath.Join(r.dir, "environment.txt"))
	testenv.Must(t, err)
	r.facts = string(facts)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testenv.Must(t, err)
		rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
		testenv.Must(t, err)
		for _, row := range rows[1:] {
			run := run{}
			for i, column := range rows[0] {
				run[column] = row[i]
			}
			run["total_rate"] = fmt.Sprintf("%.0f", run.number("rate")*run.number("senders"))
			run["cpu_ns_per_byte"] = fmt.Sprint(run.number("cpu_ns_per_delivery") / max(1, run.number("size")))
			r.runs = append(r.runs, run)
		}
	}
	return r
}

// environment returns the value of a line of environment.txt.
func (r *recording) environment(name string) string {
	for line := range strings.Lines(r.facts) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			return strings.TrimSpace(value)
		}
	}
	return unknown
}

// later returns the parts that were measured again after the code had changed, as a list for each commit.
func (r *recording) later() map[string]string {
	parts := map[string]string{}
	for line := range strings.Lines(r.facts) {
		var part, commit string
		if _, err := fmt.Sscanf(line, "later %s %s", &part, &commit); err == nil {
			parts[commit] = strings.TrimPrefix(parts[commit]+", `"+part+"`", ", ")
		}
	}
	return parts
}

// count returns the number of runs that have a value in the column.
func (r *recording) count(column string) (n int) {
	for _, run := range r.runs {
		if run[column] != "" {
			n++
		}
	}
	return n
}

// find returns the runs that match a selector: a suite, and any number of COLUMN=VALUE. It leaves out runs in which
// a setting such as raw sockets or GSO was not in effect, because their figures must not be credited to it.
func (r *recording) find(selector string) []run {
	runs := slices.Clone(r.runs)
	for condition := range strings.FieldsSeq("socket_fallback= not_in_effect= suite=" + selector) {
		column, value, _ := strings.Cut(condition, "=")
		runs = slices.DeleteFunc(runs, func(r run) bool { return r[column] != value })
	}
	return runs
}

// column returns a function that finds the values of a column, divided by unit, for the runs that match a selector.
func (r *recording) column(column string, unit float64) func(selector string) rounds {
	return func(selector string) (values rounds) {
		for _, run := range r.find(selector) {
			value := run.number(column) / unit
			if run["rate_not_reached"] == "true" && strings.HasSuffix(column, "_us") {
				value = math.Inf(1) // such a latency only grows with the duration
			}
			values = append(values, value)
		}
		return values
	}
}

// seconds returns for how long the runs were measured, as a range if the selectors differ in that.
func (r *recording) seconds(selectors ...string) string {
	var lengths rounds
	for _, selector := range selectors {
		_, middle, _ := r.column("duration_s", 1)(selector).summary()
		lengths = append(lengths, math.Round(10*middle)/10)
	}
	low, _, high := lengths.summary()
	format := func(v float64) string { return strings.TrimSuffix(twoDigits(v), ".0") }
	if low < high {
		return format(low) + " to " + format(high)
	}
	return format(low)
}

// rounds has one figure of a run for each round. It is 0 in a round in which the run was wrong.
type rounds []float64

// unknown stands for a figure that no round has.
const unknown = "(unknown)"

func (r rounds) dividedBy(other rounds) (ratios rounds) {
	for i := range min(len(r), len(other)) {
		if other[i] > 0 && !math.IsInf(other[i], 1) {
			ratios = append(ratios, r[i]/other[i])
		}
	}
	return ratios
}

// summary returns the lowest, middle and highest figure, or zeros.
func (r rounds) summary() (low, middle, high float64) {
	right := slices.DeleteFunc(slices.Sorted(slices.Values(r)), func(v float64) bool { return v == 0 })
	n := len(right)
	if n == 0 {
		return 0, 0, 0
	}
	return right[0], (right[(n-1)/2] + right[n/2]) / 2, right[n-1]
}

func (r rounds) median() string {
	_, middle, _ := r.summary()
	return twoDigits(middle)
}

// spread returns the median, and in parentheses the lowest and highest figure if they differ.
func (r rounds) spread() string {
	low, _, high := r.summary()
	from, to := twoDigits(low), twoDigits(high)
	if from == to {
		return from
	}
	if before, ok := strings.CutSuffix(from, million); ok {
		from, to = before, strings.TrimSuffix(to, million)
	}
	return fmt.Sprintf("%s (%s–%s)", r.median(), from, to)
}

// lessOrMore puts ratios into words, so that a sentence stays true for any recording. It claims a difference only if
// all rounds show it.
func (r rounds) lessOrMore() string {
	switch low, _, high := r.summary(); {
	case high == 0:
		return unknown
	case high < 1:
		return "less"
	case low > 1:
		return "more"
	}
	return "neither measurably less nor more"
}

// rivalOf returns the median with its unit, for a figure that stands beside ours. Unless the same side leads in all
// rounds, it says that the difference is within the noise.
func (r rounds) rivalOf(unit string, ours rounds) string {
	text := r.median() + unit
	switch low, _, high := r.dividedBy(ours).summary(); {
	case high == 0:
		return unknown
	case low <= 1 && high >= 1:
		return text + " (within the noise of Stampede's figure)"
	}
	return text
}

// highest returns the highest figure. Unlike in the other methods, 0 is a valid one.
func (r rounds) highest() string {
	if len(r) == 0 {
		return unknown
	}
	return fmt.Sprintf("%.1f", slices.Max(r))
}

const million = " million"

// twoDigits rounds to two significant digits, because rounds never agree in more.
func twoDigits(v float64) string {
	if v == 0 {
		return unknown
	}
	if math.IsInf(v, 1) {
		return "overloaded"
	}
	v, _ = strconv.ParseFloat(fmt.Sprintf("%.1e", v), 64)
	switch {
	case v >= 1e6:
		return twoDigits(v/1e6) + million
	case v >= 1000:
		return fmt.Sprintf("%d,%03d", int(v)/1000, int(v)%1000)
	}
	return fmt.Sprintf("%.*f", max(0, 1-int(math.Floor(math.Log10(v)))), v)
}
