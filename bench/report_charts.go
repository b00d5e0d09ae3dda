package bench

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"stampede/bench/internal/worker"
	"stampede/internal/text/webpage"
)

// throughputChart shows the floods by size of message or by number of hosts, whichever has more values, with a line for
// all that differ in nothing else. It returns nil if there is no such line.
func throughputChart(rows []row) *webpage.Chart {
	c := &webpage.Chart{Title: "Throughput", Text: "the band is from the slowest to the fastest repetition",
		X: webpage.Axis{Label: "bytes of a message"}, Y: webpage.Axis{Label: "MB/s at each host"}}
	at, hosts := func(r row) int { return r.Size }, func(r row) int { return r.Hosts }
	name := func(r row) string { return fmt.Sprintf("%s, %s, %s", r.engineLabel(), r.Name, r.Guarantee) }
	if len(distinct(rows, hosts)) > len(distinct(rows, at)) {
		c.X.Label, at, name = "hosts", hosts, func(r row) string { return fmt.Sprintf("%s, %d B", r.engineLabel(), r.Size) }
	}
	floods := filter(rows, func(r row) bool { return r.MBPerS > 0 && r.asked.Rate == 0 && r.asked.Load == 0 })
	values := distinct(floods, at)
	if len(values) < 2 {
		return nil
	}
	for i, v := range values {
		c.At, c.X.Names = append(c.At, float64(i)), append(c.X.Names, strconv.Itoa(v))
	}
	for _, line := range groupBy(floods, name) {
		l := emptyBand(name(line[0]), len(values))
		for _, r := range line {
			i, mb := slices.Index(values, at(r)), float64(r.Size)/1e6
			l.Low[i], l.Values[i], l.High[i] = new(r.min*mb), &r.MBPerS, new(r.max*mb)
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}

// emptyBand returns a line with a band, and room for n points.
func emptyBand(name string, n int) webpage.Line {
	return webpage.Line{Name: name, Values: make([]*float64, n), Low: make([]*float64, n), High: make([]*float64, n)}
}

// timedRuns returns the rounds of each run for which is returns true, if they have a latency. Of the suite load, it
// returns only the knees.
func timedRuns(results []Result, is func(r *Result) bool) [][]*Result {
	return groupBy(filter(pointers(results), func(r *Result) bool {
		return r.LatencyUS.hasHistogram() && !r.RateNotReached && (r.Suite != loadSuite || r.Knee) && is(r)
	}), (*Result).subject)
}

// engineLabel returns the name of the engine in the HTML report.
func (r *Result) engineLabel() string {
	if r.engine().baseline {
		return fmt.Sprintf("%s (%s)", socketLimit, r.Engine)
	}
	return r.Engine
}

func (r *Result) label() string {
	return fmt.Sprintf("%s, %s, %s, %s, %d hosts", r.engineLabel(), r.Name, bytesOf(&r.Scenario), r.Guarantee, r.Hosts)
}

// loadCharts show p50 and p99 against the offered load, with a line for all rows that differ only in their rate.
func loadCharts(rows []row) (charts []*webpage.Chart) {
	paced := filter(pointers(rows), func(r *row) bool { return r.right > 0 && r.Rate > 0 })
	lines := groupBy(paced, (*row).series)
	for _, unit := range []string{"messages", "round trips", "commands"} {
		some := filter(lines, func(line []*row) bool { u, _ := line[0].unit(); return u == unit && len(line) > 1 })
		if len(some) > 0 {
			p99 := loadChart("p99", unit, some, (*Latency).p99)
			p99.Limit = some[0][0].P99BoundUS
			charts = append(charts, loadChart("p50", unit, some, (*Latency).p50), p99)
		}
	}
	return charts
}

func loadChart(name, unit string, lines [][]*row, percentile func(*Latency) float64) *webpage.Chart {
	c := &webpage.Chart{
		Title: fmt.Sprintf("%s of %s under load", name, unit),
		Text:  "the band is the spread of the repetitions; × marks a rate that was not reached",
		X:     webpage.Axis{Label: unit + "/s offered by all senders", Log: true}, Y: latencyAxis,
	}
	if unit == "messages" {
		c.Text = "at the sender or at the other hosts, whichever is slower; " + c.Text
	}
	c.At = distinct(slices.Concat(lines...), (*row).load)
	for _, line := range lines {
		l := emptyBand(line[0].seriesLabel(), len(c.At))
		for _, r := range line {
			low, middle, high := spread(r.repetitions, func(r *Result) float64 {
				return cmp.Or(r.slower(percentile), math.NaN())
			})
			if i := slices.Index(c.At, r.load()); r.RateNotReached {
				l.Failed = append(l.Failed, r.load())
			} else if middle > 0 {
				l.Low[i], l.Values[i], l.High[i] = &low, &middle, &high
			}
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}

var latencyAxis = webpage.Axis{Label: "latency", Log: true, Microseconds: true}

// byRate divides runs that are too many for one chart by their rates.
func byRate(runs [][]*Result) [][][]*Result {
	return groupBy(runs, func(rounds []*Result) string {
		if len(runs) <= webpage.MaxLines {
			return ""
		}
		return rateInName.FindString(rounds[0].Name)
	})
}

// chartPercentiles are the places on the X axis of a percentileChart.
var chartPercentiles = []float64{10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.99, 99.999}

// percentileChart returns a chart without lines.
func percentileChart(title, text string) *webpage.Chart {
	c := &webpage.Chart{Title: title, Text: text, X: webpage.Axis{Label: "percentile"}, Y: latencyAxis}
	for i, percentile := range chartPercentiles {
		c.At = append(c.At, float64(i))
		c.X.Names = append(c.X.Names, fmt.Sprint(percentile))
	}
	return c
}

// percentileLine returns a line with the highest of some tails at each percentile that they have.
func percentileLine(name string, some ...tail) webpage.Line {
	l := webpage.Line{Name: name, Values: make([]*float64, len(chartPercentiles))}
	for i, percentile := range chartPercentiles {
		us := 0.
		for _, t := range some {
			us = max(us, t.at(percentile))
		}
		if us > 0 {
			l.Values[i] = &us
		}
	}
	return l
}

// percentileCharts show how many messages took how long, at fixed rates.
func percentileCharts(results []Result) (charts []*webpage.Chart) {
	for _, runs := range byRate(timedRuns(results, func(r *Result) bool { return r.Rate > 0 || r.engine().pingPong })) {
		if len(runs) == 1 && runs[0][0].hasOwnTails() { // The chart of its hosts and sizes says more.
			continue
		}
		c := percentileChart("Latency by percentile",
			"at the sender or at the other hosts, whichever is slower; of all rounds that reached their rate, as far as their samples go")
		for _, rounds := range runs {
			own, others := pool(rounds, atSenders), pool(rounds, atOthers)
			messages := own.TotalCount()
			c.Lines = append(c.Lines, percentileLine(rounds[0].label(), tail{ns: own, messages: messages}, tail{ns: others, messages: messages}))
		}
		charts = append(charts, c)
	}
	return charts
}

// chart shows the sizes, and as many of the hosts with the longest tails as it has further colours for.
func (t *tailTable) chart() webpage.Chart {
	c := percentileChart("Latency by percentile: "+t.title, "")
	percentile := 99.
	if bounds := t.rounds[0].Objective.bounds(); len(bounds) > 0 {
		highest := bounds[len(bounds)-1]
		percentile, c.Limit = highest.percentile, highest.us
		c.Text = "the bound is that for the " + highest.name()
	}
	hosts, sizes := hostsOf(t.tails), filter(t.tails, func(t tail) bool { return !t.isHost() })
	if room := max(1, webpage.MaxLines-len(sizes)); len(hosts) > room {
		slices.SortStableFunc(hosts, func(a, b tail) int { return cmp.Compare(b.at(percentile), a.at(percentile)) })
		hosts = hosts[:room]
		c.Title += ", the slowest hosts"
	}
	for _, own := range append(hosts, sizes...) {
		c.Lines = append(c.Lines, percentileLine(own.name, own))
	}
	return *c
}

func (r *Result) hasTimeChart() bool {
	return r.peaks != [worker.Parts]int64{} && (r.Rate > 0 || r.asked.disturbed())
}

// timeCharts show the latency in the course of runs in which something happened, with a chart for each kind of event.
// Without such runs, a chart shows those with a rate.
func timeCharts(results []Result) (charts []*webpage.Chart) {
	events := map[string][][]*Result{}
	for _, rounds := range timedRuns(results, (*Result).hasTimeChart) {
		event := rounds[0].asked.event()
		events[event] = append(events[event], rounds)
	}
	for _, event := range slices.Sorted(maps.Keys(events)) {
		if event != "" || len(events) == 1 {
			for _, runs := range byRate(events[event]) {
				charts = append(charts, timeChart(event, runs))
			}
		}
	}
	return charts
}

func timeChart(event string, runs [][]*Result) *webpage.Chart {
	c := &webpage.Chart{Title: "Latency over time",
		Text: "the highest at the sender in each hundredth of the measured time, in any round",
		X:    webpage.Axis{Label: "seconds"}, Y: latencyAxis}
	duration := runs[0][0].asked.Duration
	if event != "" {
		t := worker.Schedule{End: int64(duration)}
		c.Marks = []webpage.Mark{{At: float64(worker.FaultTime(&t)) / 1e9, Text: event}}
	}
	for i := range worker.Parts {
		c.At = append(c.At, duration.Seconds()*float64(i)/worker.Parts)
	}
	for _, rounds := range runs {
		l := webpage.Line{Name: rounds[0].label(), Values: make([]*float64, worker.Parts)}
		for i := range l.Values {
			var ns int64
			for _, r := range rounds {
				ns = max(ns, r.peaks[i])
			}
			if ns > 0 {
				l.Values[i] = new(float64(ns) / 1e3)
			}
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}
