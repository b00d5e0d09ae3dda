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

// timed returns the results for which is returns true, if they have a latency and are a first repetition.
// Of the suite load, it returns only the knees.
func timed(results []Result, is func(r *Result) bool) []*Result {
	return filter(pointers(results), func(r *Result) bool {
		return r.latency != nil && r.Repetition <= 1 && !r.RateNotReached && (r.Suite != loadSuite || r.Knee) && is(r)
	})
}

// engineLabel returns the name of the engine in the HTML report.
func (r *Result) engineLabel() string {
	if r.engine().baseline {
		return fmt.Sprintf("%s (%s)", socketLimit, r.Engine)
	}
	return r.Engine
}

func (r *Result) label() string {
	return fmt.Sprintf("%s, %s, %d B, %s, %d hosts", r.engineLabel(), r.Name, r.Size, r.Guarantee, r.Hosts)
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

// byRate divides results that are too many for one chart by their rates.
func byRate(some []*Result) [][]*Result {
	return groupBy(some, func(r *Result) string {
		if len(some) <= webpage.MaxLines {
			return ""
		}
		return rateInName.FindString(r.Name)
	})
}

// percentileCharts show how many messages took how long, at fixed rates.
func percentileCharts(results []Result) (charts []*webpage.Chart) {
	shares := []float64{10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.99, 99.999}
	for _, some := range byRate(timed(results, func(r *Result) bool { return r.Rate > 0 || r.engine().pingPong })) {
		c := &webpage.Chart{Title: "Latency", X: webpage.Axis{Label: "percent of the messages"}, Y: latencyAxis,
			Text: "at the sender or at the other hosts, whichever is slower; " +
				"of the first repetition, as far as its samples go"}
		for i, share := range shares {
			c.At, c.X.Names = append(c.At, float64(i)), append(c.X.Names, fmt.Sprint(share))
		}
		for _, r := range some {
			l := webpage.Line{Name: r.label(), Values: make([]*float64, len(shares))}
			for i, share := range shares {
				if hasPercentile(r.latency.TotalCount(), share) {
					ns := max(r.latency.ValueAtQuantile(share), cmp.Or(r.others, r.latency).ValueAtQuantile(share))
					l.Values[i] = new(float64(ns) / 1e3)
				}
			}
			c.Lines = append(c.Lines, l)
		}
		charts = append(charts, c)
	}
	return charts
}

// timeCharts show the latency in the course of runs in which something happened, with a chart for each kind of event.
// Without such runs, a chart shows those with a rate.
func timeCharts(results []Result) (charts []*webpage.Chart) {
	events := map[string][]*Result{}
	for _, r := range timed(results, func(r *Result) bool { return r.peaks != [worker.Parts]int64{} && (r.Rate > 0 || r.asked.disturbed()) }) {
		events[r.asked.event()] = append(events[r.asked.event()], r)
	}
	for _, event := range slices.Sorted(maps.Keys(events)) {
		if event != "" || len(events) == 1 {
			for _, some := range byRate(events[event]) {
				charts = append(charts, timeChart(event, some))
			}
		}
	}
	return charts
}

func timeChart(event string, some []*Result) *webpage.Chart {
	c := &webpage.Chart{Title: "Latency over time",
		Text: "the highest at the sender in each hundredth of the measured time; of the first repetition",
		X:    webpage.Axis{Label: "seconds"}, Y: latencyAxis}
	if event != "" {
		t := worker.Schedule{End: int64(some[0].asked.Duration)}
		c.Marks = []webpage.Mark{{At: float64(worker.FaultTime(&t)) / 1e9, Text: event}}
	}
	for i := range worker.Parts {
		c.At = append(c.At, some[0].asked.Duration.Seconds()*float64(i)/worker.Parts)
	}
	for _, r := range some {
		l := webpage.Line{Name: r.label(), Values: make([]*float64, worker.Parts)}
		for i, ns := range r.peaks {
			if ns > 0 {
				l.Values[i] = new(float64(ns) / 1e3)
			}
		}
		c.Lines = append(c.Lines, l)
	}
	return c
}
