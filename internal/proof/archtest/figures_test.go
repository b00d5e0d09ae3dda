package archtest

import (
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

	"stampede/internal/proof/doctest"
	"stampede/internal/proof/testenv"
)

// The measured figures in the documents are those of the recording. bench/results/figures.tmpl has their text, in
// templates that are named "DOCUMENT PART".
func TestFiguresAreThoseOfTheRecording(t *testing.T) {
	r := readRecording(t)
	parts, err := template.New("figures.tmpl").Funcs(template.FuncMap{
		"rate":        r.column("delivered_per_s", 1),
		"p50":         r.column("p50_us", 1),
		"p99":         r.column("p99_us", 1),
		"gap":         r.column("gap_ms", 1),
		"gapSeconds":  r.column("gap_ms", 1000),
		"ratio":       rounds.dividedBy,
		"median":      rounds.median,
		"spread":      rounds.spread,
		"bar":         rounds.bar,
		"runs":        r.count,
		"environment": r.environment,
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

// recording is a directory that bench/results/record.sh has written.
type recording struct {
	dir   string
	facts string              // contents of environment.txt
	runs  []map[string]string // rows of runs.csv, by the names of the columns
}

func readRecording(t *testing.T) *recording {
	t.Helper()
	files, err := filepath.Glob(root + "bench/results/*/runs.csv")
	if err != nil || len(files) != 1 {
		t.Fatalf("bench/results must have one recording with a runs.csv, and has %q (%v)", files, err)
	}
	r := &recording{dir: filepath.Dir(files[0])}
	facts, err := os.ReadFile(filepath.Join(r.dir, "environment.txt"))
	testenv.Must(t, err)
	r.facts = string(facts)
	f, err := os.Open(files[0])
	testenv.Must(t, err)
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	testenv.Must(t, err)
	for _, row := range rows[1:] {
		run := map[string]string{}
		for i, column := range rows[0] {
			run[column] = row[i]
		}
		r.runs = append(r.runs, run)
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

// count returns the number of runs that have a value in the column.
func (r *recording) count(column string) (n int) {
	for _, run := range r.runs {
		if run[column] != "" {
			n++
		}
	}
	return n
}

// column returns a function that finds the values of a column, divided by unit, for the runs with a name or suite.
func (r *recording) column(column string, unit float64) func(name string) (rounds, error) {
	return func(name string) (values rounds, err error) {
		for _, run := range r.runs {
			if nameOf(run) != name && run["suite"] != name {
				continue
			}
			v, err := strconv.ParseFloat(run[column], 64)
			if err != nil {
				return nil, err
			}
			values = append(values, v/unit)
		}
		return values, nil
	}
}

// nameOf returns the suite and scenario of a run, and its guarantee, engine and size unless they are the usual ones.
func nameOf(run map[string]string) string {
	words := []string{run["suite"], run["scenario"], run["guarantee"], run["engine"], run["size"]}
	usual := func(word string) bool { return slices.Contains([]string{"agreed", "none", "stampede", "64"}, word) }
	return strings.Join(slices.DeleteFunc(words, usual), " ")
}

// rounds has one figure of a run for each round. It is 0 in a round in which the run was wrong.
type rounds []float64

// unknown stands for a figure that no round has.
const unknown = "(unknown)"

func (r rounds) dividedBy(other rounds) (ratios rounds) {
	for i := range min(len(r), len(other)) {
		if other[i] > 0 {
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
	if strings.HasSuffix(from, million) {
		from, to = strings.TrimSuffix(from, million), strings.TrimSuffix(to, million)
	}
	return fmt.Sprintf("%s (%s–%s)", r.median(), from, to)
}

// bar returns the length of the median's bar in a chart, in which that of longest has 420 pixels.
func (r rounds) bar(longest rounds) string {
	_, own, _ := r.summary()
	_, most, _ := longest.summary()
	if own == 0 || most == 0 {
		return unknown
	}
	return fmt.Sprintf("%.0f", 420*own/most)
}

const million = " million"

// twoDigits rounds to two significant digits, because rounds never agree in more.
func twoDigits(v float64) string {
	if v == 0 {
		return unknown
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
