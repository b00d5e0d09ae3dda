package archtest

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
)

// latencies returns a percentile of runs with one rate, in µs, at the sender or at the other hosts, whichever is
// slower. A run that did not reach the rate counts as infinitely slow, so that it still moves the median.
func latencies(runs []run, percentile string) (values rounds) {
	for _, run := range runs {
		v := max(run.number(percentile+"_us"), run.number("others_"+percentile+"_us"))
		if run["rate_not_reached"] == "true" {
			v = math.Inf(1)
		}
		values = append(values, v)
	}
	return values
}

func (r *recording) latency(selector string) string {
	runs := r.find(selector)
	if len(runs) == 0 {
		return "not measured"
	}
	return latencies(runs, "p50").spread()
}

// hosts returns the number of hosts of the runs. It must be the same in all, or their comparison would be unfair.
func (r *recording) hosts(selector string) (string, error) {
	low, _, high := r.column("hosts", 1)(selector).summary()
	switch {
	case low == 0:
		return unknown, nil
	case low != high:
		return "", fmt.Errorf("the runs of %q have from %g to %g hosts: record them with one number", selector, low, high)
	}
	return fmt.Sprint(low), nil
}

// loadPoint has the median latencies in µs at a load, which is in messages/s of all senders.
type loadPoint struct{ load, p50, p99 float64 }

// curve returns the points of an engine, up to the first load that it did not sustain.
func (r *recording) curve(engine string) (points []loadPoint) {
	byLoad := map[float64][]run{}
	for _, run := range r.find("load engine=" + engine) {
		load := run.number("rate") * run.number("senders")
		byLoad[load] = append(byLoad[load], run)
	}
	for _, load := range slices.Sorted(maps.Keys(byLoad)) {
		_, p50, _ := latencies(byLoad[load], "p50").summary()
		_, p99, _ := latencies(byLoad[load], "p99").summary()
		if p50 == 0 || math.IsInf(p50, 1) {
			break
		}
		points = append(points, loadPoint{load, p50, p99})
	}
	return points
}

// bestCurve returns, for each load, the point with the lowest median among several engines, separated by spaces.
func (r *recording) bestCurve(engines string) (points []loadPoint) {
	for engine := range strings.FieldsSeq(engines) {
		points = append(points, r.curve(engine)...)
	}
	slices.SortFunc(points, func(a, b loadPoint) int { return cmp.Or(cmp.Compare(a.load, b.load), cmp.Compare(a.p50, b.p50)) })
	return slices.CompactFunc(points, func(a, b loadPoint) bool { return a.load == b.load })
}

// loadChart returns the logarithmic axes and the curves of docs/load.svg. Each argument is one for bestCurve.
func (r *recording) loadChart(engines ...string) string {
	const left, right, top, bottom = 60, 600, 60, 274 // edges of the plot, in pixels
	const minLoad, maxLoad = 2500, 2e6
	low, high := 2., 4. // powers of ten of the µs at the bottom and at the top
	for _, engine := range engines {
		for _, p := range r.bestCurve(engine) {
			low, high = min(low, math.Floor(math.Log10(p.p50))), max(high, math.Ceil(math.Log10(p.p99)))
		}
	}
	x := func(load float64) float64 {
		return left + (right-left)*math.Log(load/minLoad)/math.Log(maxLoad/minLoad)
	}
	y := func(us float64) float64 { return bottom - (bottom-top)*(math.Log10(us)-low)/(high-low) }

	var svg strings.Builder
	add := func(format string, arg ...any) { fmt.Fprintf(&svg, format+"\n", arg...) }
	for _, load := range []float64{3e3, 1e4, 3e4, 1e5, 3e5, 1e6} {
		add(`<path class="grid" d="M%.1f %dV%d"/>`, x(load), top, bottom)
		add(`<text x="%.1f" y="%d" text-anchor="middle">%s</text>`, x(load), bottom+17, twoDigits(load))
	}
	for power := low; power <= high; power++ {
		us := math.Pow(10, power)
		add(`<path class="grid" d="M%d %.1fH%d"/>`, left, y(us), right)
		add(`<text x="%d" y="%.1f" text-anchor="end">%g ms</text>`, left-6, y(us)+4, us/1000)
	}
	for _, engine := range engines {
		var p50, p99 string
		for _, p := range r.bestCurve(engine) {
			p50 += fmt.Sprintf(" %.1f,%.1f", x(p.load), y(p.p50))
			p99 += fmt.Sprintf(" %.1f,%.1f", x(p.load), y(p.p99))
			add(`<circle class="%s" cx="%.1f" cy="%.1f" r="3"/>`, engine, x(p.load), y(p.p50))
		}
		add(`<g class="%s"><polyline points="%s"/><polyline class="p99" points="%s"/></g>`, engine, p50, p99)
	}
	return svg.String()
}

func TestCurveEndsWhereMostRoundsMissTheRate(t *testing.T) {
	var r recording
	for rate, missed := range map[string]int{"10": 0, "20": 1, "30": 2, "40": 0} {
		for i, us := range []string{"100", "200", "300"} {
			r.runs = append(r.runs, run{"suite": "load", "engine": "e", "senders": "3", "rate": rate, "p50_us": "50",
				"others_p50_us": us, "p99_us": "900", "rate_not_reached": fmt.Sprint(i < missed)})
		}
	}
	if got, want := r.curve("e"), []loadPoint{{30, 200, 900}, {60, 300, 900}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, want := r.latency("load rate=20"), "300 (200–overloaded)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestChartShowsTheBetterSetupAtEachLoad(t *testing.T) {
	var r recording
	for engine, medians := range map[string][]string{"default": {"100", "400"}, "tuned": {"200", "300", "500"}} {
		for i, us := range medians {
			r.runs = append(r.runs, run{"suite": "load", "engine": engine, "senders": "1", "rate": fmt.Sprint(i + 1), "p50_us": us})
		}
	}
	want := []loadPoint{{load: 1, p50: 100}, {load: 2, p50: 300}, {load: 3, p50: 500}}
	if got := r.bestCurve("default tuned"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
