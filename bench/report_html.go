package bench

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"stampede/internal/lab/fleet"
	"stampede/internal/text/printable"
	"stampede/internal/text/webpage"
)

// WriteReport writes the results as a page for people.
func WriteReport(w io.Writer, results []Result) error {
	p := webpage.Page{Title: "Stampede benchmark", Summary: fmt.Sprintf("all %d runs were right: no message was lost, and the order was as promised", len(results))}
	var wrong []string
	for i := range results {
		if err := results[i].Wrong(); err != nil {
			wrong = append(wrong, err.Error())
		}
	}
	if p.Bad = len(wrong) > 0; p.Bad {
		p.Summary = fmt.Sprintf("%d of %d runs were wrong, and have no figures:\n%s", len(wrong), len(results), strings.Join(wrong, "\n"))
	}
	p.Summary = strings.Join(append([]string{p.Summary}, caveats(results)...), "\n")
	p.Facts = []webpage.Fact{{Name: "command", Value: printable.Command()}}
	if len(results) > 0 {
		p.Facts = append(p.Facts, hostFacts(&results[0])...)
		for _, text := range results[0].missing {
			p.Facts = append(p.Facts, webpage.Fact{Name: "not measured", Value: text})
		}
	}
	for from := 0; from < len(results); {
		to := from + 1
		for to < len(results) && results[to].Suite == results[from].Suite {
			to++
		}
		p.Sections = append(p.Sections, sectionOf(results[from:to]))
		from = to
	}
	return p.Write(w)
}

func (e *Environment) String() string { return fleet.System(*e).String() }

// hostFacts describes the machines of a run.
func hostFacts(r *Result) (facts []webpage.Fact) {
	for _, h := range r.PerHost {
		if h.Machine != nil {
			facts = append(facts, webpage.Fact{Name: h.Name, Value: h.Machine.String()})
		}
	}
	if facts == nil {
		facts = []webpage.Fact{{Name: "this machine", Value: r.Environment.String() + "; " + procValue("/proc/cpuinfo", "model name")}}
	}
	return facts
}

// sectionOf returns the charts and the table of a suite.
func sectionOf(results []Result) webpage.Section {
	s := webpage.Section{Title: cmp.Or(results[0].Suite, "runs")}
	if found, err := FindSuite(results[0].Suite); err == nil {
		s.Text = found[0].About
	}
	rows := summarize(results)
	for _, c := range append([]*webpage.Chart{throughputChart(rows), percentileChart(results)}, timeCharts(results)...) {
		if c != nil {
			s.Charts = append(s.Charts, *c)
		}
	}
	t := webpage.Table{Title: "Runs", Text: aboutMedians(rows)}
	// The median of the repetitions' ratios is not the quotient of the medians, and would seem to contradict them.
	repeated := slices.ContainsFunc(rows, func(r row) bool { return r.runs > 1 })
	columns := summaryColumns(rows, !repeated)
	for _, c := range columns {
		t.Head = append(t.Head, c.head)
	}
	for i := range rows {
		var cells []webpage.Cell
		for _, c := range columns {
			cells = append(cells, webpage.Cell{Text: c.cell(&rows[i])})
		}
		t.Rows = append(t.Rows, cells)
	}
	s.Tables = append(s.Tables, t)
	notes := webpage.Table{Title: "Notes", Head: []string{"run", "repetition", "note"}}
	for i := range results {
		r := &results[i]
		for _, note := range r.remarks() {
			notes.Rows = append(notes.Rows, []webpage.Cell{{Text: r.label()}, {Text: strconv.Itoa(max(1, r.Repetition))}, {Text: note}})
		}
	}
	if notes.Rows != nil {
		s.Tables = append(s.Tables, notes)
	}
	return s
}

// throughputChart shows the floods by size of message or by number of hosts, whichever has more values, with a line for
// all that differ in nothing else. It returns nil if there is no such line.
func throughputChart(rows []row) *webpage.Chart {
	bySize, byHosts := map[int]bool{}, map[int]bool{}
	for _, r := range rows {
		bySize[r.Size], byHosts[r.Hosts] = true, true
	}
	c := &webpage.Chart{Title: "Throughput", Text: "the band is from the slowest to the fastest repetition", X: webpage.Axis{Label: "bytes of a message"}, Y: webpage.Axis{Label: "MB/s at each host"}}
	at := func(r *row) int { return r.Size }
	if len(byHosts) > len(bySize) {
		c.X.Label, at = "hosts", func(r *row) int { return r.Hosts }
	}
	lines := map[string]map[int]*row{}
	var names []string
	var values []int
	for i := range rows {
		r := &rows[i]
		if r.right == 0 || r.asked.Rate > 0 || r.asked.Load > 0 || r.MBPerS == 0 {
			continue
		}
		name := fmt.Sprintf("%s, %s, %s", r.Engine, r.Name, r.Guarantee)
		if c.X.Label == "hosts" {
			name = fmt.Sprintf("%s, %d B", r.Engine, r.Size)
		}
		if lines[name] == nil {
			lines[name] = map[int]*row{}
			names = append(names, name)
		}
		lines[name][at(r)] = r
		values = append(values, at(r))
	}
	slices.Sort(values)
	values = slices.Compact(values)
	if len(values) < 2 {
		return nil
	}
	for i, v := range values {
		c.At, c.X.Names = append(c.At, float64(i)), append(c.X.Names, strconv.Itoa(v))
	}
	for _, name := range names {
		l := webpage.Line{Name: name}
		for _, v := range values {
			r := lines[name][v]
			if r == nil {
				l.Values, l.Low, l.High = append(l.Values, nil), append(l.Low, nil), append(l.High, nil)
				continue
			}
			low, high := r.min*float64(r.Size)/1e6, r.max*float64(r.Size)/1e6
			l.Values, l.Low, l.High = append(l.Values, &r.MBPerS), append(l.Low, &low), append(l.High, &high)
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}

// timed returns the results for which is returns true, if they have a latency and are a first repetition.
func timed(results []Result, is func(r *Result) bool) (some []*Result) {
	for i := range results {
		if r := &results[i]; r.latency != nil && r.Repetition <= 1 && is(r) {
			some = append(some, r)
		}
	}
	return some
}

func (r *Result) label() string {
	return fmt.Sprintf("%s, %s, %d B, %s, %d hosts", r.Engine, r.Name, r.Size, r.Guarantee, r.Hosts)
}

// percentileChart shows how many messages took how long, at fixed rates.
func percentileChart(results []Result) *webpage.Chart {
	some := timed(results, func(r *Result) bool { return r.Rate > 0 || r.asked.engine().pingPong })
	if some == nil {
		return nil
	}
	c := &webpage.Chart{Title: "Latency", Text: "so many percent of the messages were delivered at their sender within this time; of the first repetition",
		X: webpage.Axis{Label: "percent of the messages"}, Y: webpage.Axis{Label: "µs", Log: true}}
	shares := []float64{10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.99, 100}
	for i, share := range shares {
		c.At, c.X.Names = append(c.At, float64(i)), append(c.X.Names, fmt.Sprint(share))
	}
	for _, r := range some {
		l := webpage.Line{Name: r.label()}
		for _, share := range shares {
			us := float64(r.latency.ValueAtQuantile(share)) / 1e3
			l.Values = append(l.Values, &us)
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}

// timeCharts show the latency in the course of runs in which something happened, with a chart for each kind of event.
// Without such runs, a chart shows those with a rate.
func timeCharts(results []Result) (charts []*webpage.Chart) {
	events := map[string][]*Result{}
	for _, r := range timed(results, func(r *Result) bool { return r.peaks != [parts]int64{} && (r.Rate > 0 || r.asked.disturbed()) }) {
		events[r.asked.event()] = append(events[r.asked.event()], r)
	}
	for _, event := range slices.Sorted(maps.Keys(events)) {
		if event != "" || len(events) == 1 {
			charts = append(charts, timeChart(event, events[event]))
		}
	}
	return charts
}

func timeChart(event string, some []*Result) *webpage.Chart {
	c := &webpage.Chart{Title: "Latency over time", Text: "the highest in each hundredth of the measured time; of the first repetition",
		X: webpage.Axis{Label: "seconds"}, Y: webpage.Axis{Label: "µs", Log: true}}
	if event != "" {
		t := schedule{End: int64(some[0].asked.Duration)}
		c.Marks = []webpage.Mark{{At: float64(killTime(&t)) / 1e9, Text: event}}
	}
	for i := range parts {
		c.At = append(c.At, some[0].asked.Duration.Seconds()*float64(i)/parts)
	}
	for _, r := range some {
		l := webpage.Line{Name: r.label()}
		for _, ns := range r.peaks {
			var us *float64 // highest latency in this part of the run, in µs; nil if no message was timed in it
			if ns > 0 {
				v := float64(ns) / 1e3
				us = &v
			}
			l.Values = append(l.Values, us)
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}
