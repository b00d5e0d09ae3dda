package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stampede/internal/sim"
	"stampede/internal/sim/situation"
)

var anyRow = &situation.Situation{Name: "row"}

func readTable(t testing.TB) record {
	text, err := os.ReadFile("table.txt")
	if err != nil {
		t.Fatal(err)
	}
	r, err := parseRecord(string(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEachRowHasAWorldAndFigures(t *testing.T) {
	r := readTable(t)
	for row := range strings.FieldsSeq(rows) {
		if s, err := situation.Parse(row); err != nil {
			t.Error(err)
		} else if s.HasSlowLinks() && !strings.HasSuffix(row, "/long") {
			t.Errorf("%s has slow links, so it must end with /long", row)
		}
		if r[row] == nil {
			t.Errorf("%s is named twice, or is not in table.txt", row)
		}
		delete(r, row)
	}
	for row := range r {
		t.Errorf("table.txt has the unknown row %s", row)
	}
}

func TestOnlyClearChangesCount(t *testing.T) {
	gaps := func(ms ...time.Duration) (runs []sim.Speed) {
		for _, n := range ms {
			runs = append(runs, sim.Speed{Gap: n * time.Millisecond, Goodput: 10})
		}
		return runs
	}
	r := record{}
	r.set(anyRow, gaps(90, 95, 100, 100, 110, 130))
	for _, c := range []struct {
		name, want string
		runs       []sim.Speed
	}{
		{"other seeds", "", gaps(80, 100, 120, 135, 140, 150)},
		{"one outlier", "", gaps(100, 100, 100, 100, 100, 900)},
		{"all slower", "WORSE  gap-ms    150/150, was 100/130", gaps(150, 150, 150)},
		{"a third much slower", "WORSE  gap-ms    100/200, was 100/130", gaps(100, 100, 100, 100, 200, 200)},
		{"all faster", "better gap-ms    50/60, was 100/130", gaps(40, 50, 60)},
		{"less goodput", "WORSE  Mbit/s    8/8, was 10/10", []sim.Speed{{Gap: 100 * time.Millisecond, Goodput: 8}}},
	} {
		changes, worse := compare(anyRow, c.runs, r[anyRow.Name])
		if strings.Join(changes, "\n") != c.want || worse != strings.HasPrefix(c.want, "WORSE") {
			t.Errorf("%s: got %q and %v, want %q", c.name, changes, worse, c.want)
		}
	}
}

func TestDoubledMedianFailsWhateverTheWorstSeedWas(t *testing.T) {
	runs := func(micros ...time.Duration) (runs []sim.Speed) {
		for _, n := range micros {
			runs = append(runs, sim.Speed{P50: n * time.Microsecond})
		}
		return runs
	}
	for _, worst := range []time.Duration{110, 97_000} {
		r := record{}
		r.set(anyRow, runs(70, 80, 90, 100, worst))
		if changes, worse := compare(anyRow, runs(150, 190, 200, 210, 220), r[anyRow.Name]); !worse {
			t.Errorf("the worst seed took %d µs: a doubled median passes: %q", worst, changes)
		}
		if changes, _ := compare(anyRow, runs(75, 85, 95, 105, worst+10), r[anyRow.Name]); changes != nil {
			t.Errorf("the worst seed took %d µs: other seeds give %q", worst, changes)
		}
	}
}

func TestWorseRowFailsUntilItIsAccepted(t *testing.T) {
	const row = "sparse/crash/sequencer"
	r := record{}
	r.set(&situation.Situation{Name: row}, []sim.Speed{{}})
	o := options{rows: *regexp.MustCompile(row), file: filepath.Join(t.TempDir(), "table"), seeds: 2}
	if err := os.WriteFile(o.file, []byte(r.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct{ update, fails bool }{{fails: true}, {update: true}, {}} {
		o.update = step.update
		if err := run(io.Discard, &o); (err != nil) != step.fails {
			t.Errorf("run %d: %v", i, err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add("even/none/all" + strings.Repeat(" 0.5/12", len(situation.Columns)))
	f.Fuzz(func(t *testing.T, text string) {
		r, _ := parseRecord(text)
		for row, cells := range r {
			if len(cells) != len(situation.Columns) {
				t.Errorf("%q has %d cells", row, len(cells))
			}
		}
	})
}
