package bench

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// modelled returns the results of a plan for a system that carries capacity messages/s of each sender. Its p99 is that
// of a simple queue, and reaches 10 ms at 90 % of the capacity.
func modelled(p *Plan, capacity float64) (results []Result) {
	for _, s := range p.Runs {
		s.Rate += s.Load / 100 * capacity
		for first, more := len(results), true; more; s, more = p.nextStep(results[first:]) {
			p99 := 1000 / max(0.001, 1-s.Rate/capacity)
			r := resultOf(s, min(s.Rate, capacity)*float64(s.Senders), p99/5)
			r.LatencyUS.P99, r.P99BoundUS, r.OfferedPerS, r.RateNotReached = p99, p.boundOf(&s), s.offered(), s.Rate > capacity
			r.LatencyUS.Histogram, r.peaks[0] = oneSecond().Histogram, 1000
			results = append(results, r)
		}
	}
	markKnees(results)
	return results
}

var oneSecond = sync.OnceValue(func() *Latency { return latencyOf(worker.Bars{{1e9, 1000}}) })

func latencyOf(bars worker.Bars) *Latency {
	h := worker.NewHistogram()
	bars.AddTo(h)
	return distribution(h)
}

func loadPlan(t *testing.T, repeat int) *Plan {
	return planOf(t, func(q *Request) { q.Suites, q.Repeat = []string{loadSuite}, repeat })
}

func TestSuiteLoadFindsTheKnee(t *testing.T) {
	for _, capacity := range []float64{200, 1050, 4100, 777_000} {
		all := sweeps(modelled(loadPlan(t, 1), capacity))
		for _, s := range all {
			if knee := s.knees()[0].Rate; knee > 0.9*capacity || knee < 0.8*capacity || missedRates(s) == 0 || len(s) > 16 {
				t.Errorf("capacity %g: a knee of %g after %d runs", capacity, knee, len(s))
			}
		}
		if len(all) != 4 {
			t.Errorf("%d sweeps", len(all))
		}
	}
	for capacity, want := range map[float64]string{
		1: "no rate of messages met the bound", 1e9: "at least 24,576,000 messages/s",
		5100: "13,500 messages/s\n    most delivered, even in overload: 15,300/s\n  stampede 64 B: 4,500 round trips/s\n" +
			"    most delivered, even in overload: 5,100/s\n  replica 64 B senders=1 clients=256: 4,500 commands/s",
	} {
		var b strings.Builder
		if writeKnees(&b, modelled(loadPlan(t, 2), capacity)); !strings.Contains(b.String(), want) {
			t.Errorf("capacity %g: %s", capacity, &b)
		}
	}
}

func TestKneeNamesWhatElseMayHaveLimitedIt(t *testing.T) {
	plan := planOf(t, func(q *Request) { q.Rates = []float64{10, 20} })
	for want, change := range map[string]func(*Result){
		"at least 60 messages/s": func(*Result) {},
		"30 messages/s; too few samples for a p99: raise --duration": func(r *Result) { r.LatencyUS.Count = 60 },
		"30 messages/s; some runs failed":                            func(r *Result) { r.Error = "leadership lost" },
		"at least 60 messages/s; clocks uncertain by " + span(30e3):  func(r *Result) { r.ClockUncertaintyUS = 30e3 },
	} {
		results := modelled(plan, 1000)
		change(&results[1])
		if got := sweeps(results)[0].describeKnee(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestKneeOfAnEvenNumberOfRoundsIsARateThatWasRun(t *testing.T) {
	plan := planOf(t, func(q *Request) {
		q.Rates = []float64{1000, 100_000}
		q.Repeat = 2
	})
	results := modelled(plan, 1e9)
	for _, r := range pointers(results) {
		if r.Repetition == 2 && r.Rate > 1000 {
			r.LatencyUS.P99 = 2 * r.P99BoundUS
		}
	}
	if got, want := sweeps(results)[0].describeKnee(), "3,000 messages/s (3,000 … 300,000)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestKneeNamesTheDisksOfAMajority(t *testing.T) {
	results := modelled(planOf(t, func(q *Request) { q.Rates = []float64{500, 950} }), 1000)
	slow, fast := HostResult{DiskWriteUS: &Delay{P99: 16e3}}, HostResult{DiskWriteUS: &Delay{P99: 500}}
	for want, hosts := range map[bool][]HostResult{true: {slow, fast, slow}, false: {fast, slow, fast}} {
		results[1].PerHost = hosts
		if got := sweeps(results)[0].describeKnee(); strings.Contains(got, "sync has a p99 of 16 ms") != want {
			t.Error(got)
		}
	}
}

func TestSuiteLoadGivesEachEngineWhatItCanDo(t *testing.T) {
	p := planOf(t, func(q *Request) {
		q.Suites, q.Engines = []string{loadSuite}, []string{"stampede", "raw", "replica-memory"}
		q.Given = func(flag string) bool { return flag == "engine" }
	})
	const want = "latency 1000/s, latency 1000/s raw, echo 1000/s, latency 1000/s senders=1 clients=256 replica-memory, " +
		"latency 1000/s stream senders=1 replica-memory"
	if got := briefly(p.Runs, (*Scenario).about); got != want || p.LeftOut != nil {
		t.Errorf("%s; %q", got, p.LeftOut)
	}
}

func TestSuiteLoadTakesEveryEngine(t *testing.T) {
	for _, e := range engines {
		p := planOf(t, func(q *Request) {
			q.Suites, q.Engines, q.Base.Lab, q.Base.Senders = []string{loadSuite}, []string{e.word}, true, 0
			q.Given = func(flag string) bool { return flag == "engine" }
		})
		if p.Runs[0].Engine != e.word || p.LeftOut != nil {
			t.Errorf("%s: %s; %q", e.word, briefly(p.Runs, (*Scenario).about), p.LeftOut)
		}
	}
}

func TestListsGiveAllCombinations(t *testing.T) {
	p := planOf(t, func(q *Request) { q.Sizes, q.Rates = []int{64, 99}, []float64{10, 2e6} })
	got := briefly(p.Runs, func(s *Scenario) string { return fmt.Sprint(s.Size, s.Rate) })
	if got != "64 10, 64 2e+06, 99 10, 99 2e+06" || len(sweeps(modelled(p, 100))) != 2 || p.Runs[1].Name != "latency 2000000/s" {
		t.Error(got)
	}
}

func TestBrowserShowsTheLoad(t *testing.T) {
	results := modelled(planOf(t, func(q *Request) { q.Suites, q.Repeat = []string{loadSuite, "latency"}, 2 }), 5100)
	var page bytes.Buffer
	testenv.Must(t, writeReport(&page, results))
	charts := bytes.Count(page.Bytes(), []byte(`<div class="chart"`))
	// The script draws the charts again, and notes what is written on them.
	page.WriteString(`<script>
		const texts = new Set(), colourOf = name => getComputedStyle(document.querySelector(name)).color;
		CanvasRenderingContext2D.prototype.fillText = text => texts.add(text);
		all();
		const distinct = [...document.querySelectorAll(".chart")].every(chart => {
			const lines = [...chart.querySelectorAll(".u-series:not([style]) .u-marker")].map(m => m.style.borderColor);
			return lines.length > 1 && new Set(lines).size == lines.length;
		});
		queueMicrotask(() => document.title = [document.querySelectorAll("canvas").length + " charts", "colours " + distinct,
			"warnings " + (colourOf(".warning") != colourOf(".summary")), ...texts, ""].join("|"));
	</script>`)
	title := regexp.MustCompile(`<title>(.*)</title>`).FindStringSubmatch(testenv.Browse(t, page.Bytes()))[1]
	for _, want := range []string{fmt.Sprint(charts, " charts"), "colours true", "warnings true", "1 s", "×",
		"bound: 10 ms", "round trips/s offered by all senders"} {
		if !slices.Contains(strings.Split(title, "|"), want) {
			t.Errorf("no %q in %s", want, title)
		}
	}
}
