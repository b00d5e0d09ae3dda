package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"stampede/internal/remote/fleet"
	"stampede/internal/text/printable"
	"stampede/internal/text/webpage"
)

// writeReport writes the results as a page for people.
func writeReport(w io.Writer, results []Result) error {
	results = restored(results)
	p := newPage(presentCommand())
	if len(results) > 0 && results[0].command != "" {
		p = newPage(results[0].command, results[0].date)
	}
	faults := describeFaults(results)
	p.Bad = faults != ""
	p.Summary = cmp.Or(faults, describeCheck(results))
	title := (*Result).title
	if len(results) > 0 && results[0].firstLook {
		title = (*Result).plainTitle
	}
	verdict, loss := judge(results), findLoss(results)
	var omitted []string
	if loss.isSevere() { // The summary has it.
		omitted = append(omitted, aboutLoss)
	}
	p.Warnings = caveats(results, title, omitted...)
	if len(results) > 0 {
		p.Facts = append(p.Facts, webpage.Fact{Name: "encryption", Value: describeEncryption(scenariosOf(results))})
		p.Warnings = slices.Concat(results[0].announced, p.Warnings)
		p.Facts = append(p.Facts, hostFacts(results)...)
		for _, text := range results[0].missing {
			p.Facts = append(p.Facts, webpage.Fact{Name: "not measured", Value: text})
		}
		if results[0].firstLook {
			p.Sections = append(p.Sections, firstLookSection(results))
		}
		if c := results[0].comparison; c != nil {
			c.addTo(&p)
		}
	}
	switch {
	case verdict.lines != nil:
		lead(&p, strings.Join(verdict.lines, "\n"), verdict.failed)
	case loss.isSevere():
		lead(&p, loss.sentence(), true)
	}
	p.Sections = appendTails(p.Sections, results, (*Result).hasOwnTails)
	for _, text := range setups(results) {
		p.Facts = append(p.Facts, webpage.Fact{Name: "setup", Value: text})
	}
	if names := fileSystems(results); names != "" {
		p.Facts = append(p.Facts, webpage.Fact{Name: "file system", Value: names})
	}
	p.Sections = append(p.Sections, variantSections(results)...)
	if all := sweeps(results); all != nil {
		t := webpage.Table{Head: []string{"engine", "of all senders together (lowest … highest repetition)", aboutPeak}}
		for _, s := range all {
			t.Rows = append(t.Rows, pageCells([]string{s[0].seriesLabel(), s.describeKnee(), s.describePeak()}))
		}
		p.Sections = append(p.Sections, webpage.Section{Title: all[0].title(), Tables: []webpage.Table{t}})
	}
	for _, suite := range groupBy(results, func(r Result) string { return r.Suite }) {
		p.Sections = append(p.Sections, sectionOf(suite))
	}
	p.Sections = appendTails(p.Sections, results, func(r *Result) bool {
		return !r.hasOwnTails() && r.Rate > 0 && !r.Echo && (r.P99BoundUS == 0 || r.Knee)
	})
	return p.Write(w)
}

// presentCommand returns the command line of this program, and the time.
func presentCommand() (command, date string) {
	return printable.Command(), time.Now().Format("2006-01-02 15:04 MST")
}

func newPage(command, date string) webpage.Page {
	return webpage.Page{Title: "Stampede benchmark", Facts: []webpage.Fact{{Name: "command", Value: command}, {Name: "date", Value: date}}}
}

// lead puts a verdict at the top of a page. A passed check of the order moves from there to the facts.
func lead(p *webpage.Page, verdict string, bad bool) {
	if !p.Bad && p.Summary != "" {
		p.Facts = append(p.Facts, webpage.Fact{Name: "order", Value: p.Summary})
		p.Summary = ""
	}
	p.Bad = p.Bad || bad
	p.Summary = strings.TrimSpace(verdict + "\n" + p.Summary)
}

// verdictShade is the shade of a cell with a clear verdict.
const verdictShade = 0.35

// describeFaults counts the runs that were wrong and those that failed, and gives their reasons. It returns "" if there are none.
func describeFaults(results []Result) string {
	verdict := func(r *Result) string {
		if r.verdict() == runWrong {
			return "were wrong"
		}
		return "failed"
	}
	var lines []string
	for _, runs := range groupBy(filter(pointers(results), func(r *Result) bool { return r.Wrong() != nil }), verdict) {
		lines = append(lines, fmt.Sprintf("%d of %d runs %s, and have no figures:", len(runs), len(results), verdict(runs[0])))
		lines = append(lines, distinct(runs, func(r *Result) string { return r.Wrong().Error() })...)
	}
	return strings.Join(lines, "\n")
}

func pageCells[T any](values []T) (cells []webpage.Cell) {
	for _, v := range values {
		cells = append(cells, webpage.Cell{Text: fmt.Sprint(v)})
	}
	return cells
}

func (c *comparison) addTo(p *webpage.Page) {
	if err := c.err(); err != nil {
		lead(p, err.Error(), true)
	}
	t := webpage.Table{Head: comparisonHead}
	for _, r := range c.rows {
		t.Rows = append(t.Rows, pageCells(r))
	}
	p.Warnings = append(p.Warnings, c.notes...)
	p.Sections = append(p.Sections, webpage.Section{Title: "Against the earlier results", Tables: []webpage.Table{t}})
}

func (e *Environment) String() string { return fleet.System(*e).String() }

// hostFacts describes the machines of the run with the most hosts.
func hostFacts(results []Result) (facts []webpage.Fact) {
	add := func(name string, e *Environment, card *Card) {
		facts = append(facts, webpage.Fact{Name: name, Value: fmt.Sprintf("%s; rmem_max %d; Stampede %s", hardware(e, card), e.RmemMax, e.Version)})
	}
	r := slices.MaxFunc(pointers(results), func(a, b *Result) int { return len(a.PerHost) - len(b.PerHost) })
	for _, h := range r.PerHost {
		if h.Machine != nil {
			add(h.Name, h.Machine, h.Card)
		}
	}
	if facts == nil {
		add("this machine", &r.Environment, nil)
	}
	return facts
}

// sectionOf returns the charts and the table of a suite.
func sectionOf(results []Result) webpage.Section {
	s := webpage.Section{Title: cmp.Or(results[0].Suite, "Results")}
	if found, err := findSuite(results[0].Suite); err == nil {
		s.Text = found[0].About
	}
	rows := summarize(results)
	floods := []*webpage.Chart{throughputChart(rows)}
	for _, c := range slices.Concat(floods, loadCharts(rows), percentileCharts(results), timeCharts(results)) {
		if c != nil {
			s.Charts = append(s.Charts, c.Split()...)
		}
	}
	s.Tables = runTables(rows)
	notes := webpage.Table{Title: "Notes", Head: []string{"run", "note"}}
	for _, r := range rows {
		for _, note := range append(r.notesOfAll(), figureNotesOf(r.repetitions)...) {
			notes.Rows = append(notes.Rows, pageCells([]string{r.label(), note}))
		}
	}
	if notes.Rows != nil {
		s.Tables = append(s.Tables, notes)
	}
	return s
}

// runTables returns a table of the throughput and one of the latency, because all columns together are too wide for a page.
func runTables(rows []row) []webpage.Table {
	// The median of the repetitions' ratios is not the quotient of the medians, and would seem to contradict them.
	repeated := slices.ContainsFunc(rows, func(r row) bool { return r.runs > 1 })
	columns := filter(summaryColumns(rows, !repeated), func(c column) bool {
		return !slices.Contains(latencyHeads, c.head) && (repeated || c.head != rateRange.head && c.head != maxGap.head)
	})
	columns = slices.Insert(columns, len(columns)-1, figure("CPU", 0, span, func(r *row) float64 { return r.CPUNsPerDelivery / 1e3 }))
	throughput := pageTable("Runs", columns, rows)
	throughput.Text = aboutMedians(rows) + ". CPU is the processor time of one delivery."

	median := briefP50
	median.cell = func(r *row) string {
		if r.RateNotReached {
			return "rate not reached"
		}
		return briefP50.cell(r)
	}
	subject := subjectColumns(nil)
	latency := pageTable("Latency of the runs", append(subject[:len(subject)-1], median, briefP99, briefP999, briefMax, timedColumn), rows)
	var runs []Scenario
	for i := range rows {
		runs = append(runs, rows[i].Scenario)
	}
	latency.Text = whatIsTimed(runs)
	return []webpage.Table{throughput, latency}
}

func pageTable(title string, columns []column, rows []row) webpage.Table {
	t := webpage.Table{Title: title}
	for _, c := range columns {
		t.Head = append(t.Head, c.head)
	}
	for i := range rows {
		lines := rows[i].cells(columns)
		if !slices.Contains(t.Head, briefP50.head) { // A second line has only latencies.
			lines = lines[:1]
		}
		for _, cells := range lines {
			if n := slices.Index(cells, any(rows[i].Engine)); n >= 0 {
				cells[n] = rows[i].engineLabel()
			}
			t.Rows = append(t.Rows, pageCells(cells))
		}
	}
	return t
}
