package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"stampede/internal/text/table"
	"stampede/internal/text/webpage"
)

const aboutVariants = "Each variant has the geometric mean of its rounds, and its ratio to the first variant. " +
	"With a confidence of at least 99 %, the true ratio lies within the spread. " +
	"If the spread includes 1, the variant is similar (within 10 %), or the verdict is unsure. A higher --repeat narrows the spread."

func (c *contrast) head() []any {
	return []any{"variant", c.variants[0].figure, "ratio", "spread", "verdict"}
}

func (v *variant) cells() []any {
	ratio, spread := "", ""
	if v.ratio > 0 {
		ratio = hundredths(v.ratio)
	}
	if v.high > 0 {
		spread = hundredths(v.low) + " … " + hundredths(v.high)
	}
	mean := v.measure
	if v.values != nil {
		mean.values = []float64{meanOfRounds(v.values)}
	}
	return []any{v.name, mean.describeMedian(), ratio, spread, v.verdict}
}

// notes says why variants have no ratio, and names the reference if it is not the first.
func (c *contrast) notes() (notes []string) {
	for _, v := range c.variants {
		if v.why != "" {
			notes = append(notes, v.name+": "+v.why+".")
		}
		if v.figure == wireFigure && v.ratio > 0.95 && v.runs[0].compresses() && !c.variants[c.reference].runs[0].compresses() {
			notes = append(notes, v.name+" saves next to nothing on the wire, so its other figures show only what trying costs.")
		}
	}
	if c.reference > 0 {
		notes = append(notes, c.variants[c.reference].name+" takes the place of the first variant.")
	}
	return notes
}

// writeVariants writes a table for each figure of each run that has variants.
func writeVariants(w io.Writer, results []Result) {
	said := noteSet{}
	for i, c := range contrasts(results) {
		if i == 0 {
			fmt.Fprintln(w)
			writeWrapped(w, "", aboutVariants)
		}
		var t table.Table
		t.Row(c.head()...)
		for _, v := range c.variants {
			t.Row(v.cells()...)
		}
		fmt.Fprintf(w, "\n%s:\n%s", c.run, &t)
		writeWrapped(w, "  ", said.addNew(c.notes())...)
	}
}

// variantSections returns the tables of writeVariants, and the charts of their rounds.
func variantSections(results []Result) []webpage.Section {
	tables := webpage.Section{Title: "Which variant is faster?", Text: aboutVariants}
	charts := webpage.Section{Title: "The variants in each round"}
	said := noteSet{}
	for _, c := range contrasts(results) {
		t := webpage.Table{Title: c.run, Text: strings.Join(said.addNew(c.notes()), " ")}
		for _, cell := range pageCells(c.head()) {
			t.Head = append(t.Head, cell.Text)
		}
		for _, v := range c.variants {
			cells := pageCells(v.cells())
			worse := slices.Contains([]string{slower, moreCPU, moreBytes}, v.verdict)
			if worse || slices.Contains([]string{faster, lessCPU, fewerBytes}, v.verdict) {
				cells[len(cells)-1] = webpage.Cell{Text: v.verdict, Shade: verdictShade, Bad: worse}
			}
			t.Rows = append(t.Rows, cells)
		}
		tables.Tables = append(tables.Tables, t)
		if len(c.variants[c.reference].rounds) > 1 {
			charts.Charts = append(charts.Charts, c.chart().Split()...)
		}
	}
	return filter([]webpage.Section{tables, charts}, func(s webpage.Section) bool { return s.Tables != nil || s.Charts != nil })
}

func (c *contrast) chart() webpage.Chart {
	first := &c.variants[c.reference]
	chart := webpage.Chart{Title: c.run, X: webpage.Axis{Label: "round"}, Y: webpage.Axis{Label: first.figure, Microseconds: !first.isRate && first.figure != wireFigure}}
	for i, round := range first.rounds {
		chart.At = append(chart.At, float64(i))
		chart.X.Names = append(chart.X.Names, strconv.Itoa(round))
	}
	for _, v := range c.variants {
		line := webpage.Line{Name: v.name, Values: make([]*float64, len(chart.At))}
		for i, round := range v.rounds {
			if at := slices.Index(first.rounds, round); at >= 0 && v.values[i] != missedRate {
				line.Values[at] = &v.values[i]
			}
		}
		chart.Lines = append(chart.Lines, line)
	}
	return chart
}

// listed returns the values that the variants give a flag, with commas between them, or else the usual value.
func listed(runs []Scenario, flag string, usual any) string {
	var values []string
	for i := range runs {
		if v, ok := runs[i].varied()[flag]; ok && !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return cmp.Or(strings.Join(values, ","), fmt.Sprint(usual))
}
