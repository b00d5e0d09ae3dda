package bench

import (
	"bytes"
	"errors"
	"html"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// mixedRound returns a round of 2 s in which each of three hosts sends 1000 messages/s, a tenth of them long. All take
// 1 ms, unless change says otherwise. It gets the latencies of the short and the long messages of the other hosts.
func mixedRound(round int, o Objective, change func(host int, short, long *worker.Bars, state *worker.State)) Result {
	s := Default()
	s.Rate, s.Duration, s.Repetition, s.Senders = 1000, 2*time.Second, round, 3
	s.setMix("200:90,8k:10")
	r := newResult(new(s.named()), Environment{})
	bars := func(parts ...worker.Bars) worker.Bars {
		h := worker.NewHistogram()
		for _, part := range parts {
			part.AddTo(h)
		}
		return worker.BarsOf(h)
	}
	var hosts [][]*worker.Outcome
	for host := 1; host <= 3; host++ {
		short, long, state := worker.Bars{{1e6, 3600}}, worker.Bars{{1e6, 400}}, &worker.State{SentData: 2000, Kept: 4000}
		if change != nil {
			change(host, &short, &long, state)
		}
		short, long = bars(short, worker.Bars{{1e6, 1800}}), bars(long, worker.Bars{{1e6, 200}})
		c := worker.Client{Own: bars(worker.Bars{{1e6, 2000}}), All: bars(short, long), BySize: []worker.Bars{short, long}, Peaks: []int64{int64(round) * 1e6}}
		hosts = append(hosts, []*worker.Outcome{{End: worker.Mark{At: 2e9, Delivered: 6000}, Clients: []worker.Client{c}, State: state}})
	}
	r.add(hosts, machineTime{})
	r.Objective = o
	return r
}

func pageOf(t *testing.T, results []Result) string {
	t.Helper()
	var page strings.Builder
	testenv.Must(t, writeReport(&page, results))
	return page.String()
}

// summaryOf returns the first paragraph of a page.
func summaryOf(t *testing.T, results []Result) (text string, bad bool) {
	t.Helper()
	m := regexp.MustCompile(`(?s)</h1>\s*<p class="summary( bad)?">(.*?)</p>`).FindStringSubmatch(pageOf(t, results))
	return html.UnescapeString(m[2]), m[1] != ""
}

func TestVerdictNamesWhatMissedTheObjective(t *testing.T) {
	p99 := Objective{P99: 5 * time.Millisecond}
	slowAtHost2 := func(n int64) func(int, *worker.Bars, *worker.Bars, *worker.State) {
		return func(host int, short, _ *worker.Bars, _ *worker.State) {
			if host == 2 {
				*short = worker.Bars{{1e6, 3600 - n}, {9e6, n}}
			}
		}
	}
	slowIfLong := func(_ int, _, long *worker.Bars, _ *worker.State) { *long = worker.Bars{{1e6, 380}, {9e6, 20}} }
	lossy := func(host int, _, _ *worker.Bars, state *worker.State) {
		if host == 3 {
			state.Missed = 600
		}
	}
	with := func(change func(*Result)) []Result {
		results := []Result{mixedRound(1, p99, nil), mixedRound(2, p99, nil)}
		change(&results[0])
		return results
	}
	for name, c := range map[string]struct {
		results []Result
		want    string
	}{
		"met":                   {with(func(*Result) {}), `PASS: 3,000 messages/s \(1,000 from each sender\), stampede 200:90,8000:10 B: the p99 is at most 1 ms, within 5 ms.$`},
		"one host":              {[]Result{mixedRound(1, p99, slowAtHost2(100))}, `FAIL: .* the p99 exceeds 5 ms at host 2 \(9 ms\).$`},
		"one size":              {[]Result{mixedRound(1, p99, slowIfLong)}, `FAIL: .* the p99 exceeds 5 ms for 8000 B \(9 ms\).$`},
		"diluted by a round":    {[]Result{mixedRound(1, p99, slowAtHost2(100)), mixedRound(2, p99, nil)}, "PASS"},
		"one round of three":    {[]Result{mixedRound(1, p99, nil), mixedRound(2, p99, nil), mixedRound(3, p99, slowAtHost2(200))}, "FAIL: .* at host 2"},
		"only the p50 is set":   {[]Result{mixedRound(1, Objective{P50: 2 * time.Millisecond}, slowIfLong)}, "PASS: .* the p50 is"},
		"one of two bounds":     {[]Result{mixedRound(1, Objective{P50: time.Microsecond, P99: time.Second}, nil)}, "FAIL: .* the p50 exceeds .*; the p99 is at most"},
		"too few long ones":     {[]Result{mixedRound(1, Objective{P999: time.Second}, nil)}, "FAIL: .* 8000 B has only 600 timed messages, too few for a p99.9"},
		"fast in spite of loss": {[]Result{mixedRound(1, p99, lossy)}, "FAIL: host 3 loses 15 % of the datagrams"},
		"overloaded once":       {with(func(r *Result) { r.RateNotReached = true }), "FAIL: .* rate not reached: .* in 1 of 2 rounds"},
		"failed once":           {with(func(r *Result) { r.Error = "host 2 died" }), "FAIL: .* 1 of 2 rounds failed"},
		"uncertain clocks":      {with(func(r *Result) { r.ClockUncertaintyUS = 4500 }), "FAIL: .* clocks are uncertain by 4.5 ms"},
		"interrupted":           {with(func(r *Result) { r.unfinished = "after 2 of 5 runs" }), "FAIL: Bench has stopped after 2 of 5"},
	} {
		text, bad := summaryOf(t, c.results)
		fails := strings.HasPrefix(c.want, "FAIL")
		if !regexp.MustCompile("^"+c.want).MatchString(text) || bad != fails || (judge(c.results).err() != nil) != fails {
			t.Errorf("%s: the page begins with %q, red: %t", name, text, bad)
		}
	}
}

func TestSweepFailsOnlyIfNoRateMeetsABoundThatWasAskedFor(t *testing.T) {
	for _, c := range []struct {
		capacity float64
		bound    time.Duration
		want     string
	}{{9000, 5 * time.Millisecond, "PASS"}, {9000, 500 * time.Microsecond, "FAIL"}, {1, 5 * time.Millisecond, "FAIL"}, {1, 0, ""}} {
		plan := planOf(t, func(q *Request) { q.Rates, q.Objective.P99 = []float64{1000, 2000}, c.bound })
		results := modelled(plan, c.capacity)
		for i := range results {
			results[i].Objective = plan.objective
			results[i].PerHost = []HostResult{{Host: 1, LatencyUS: latencyOf(worker.Bars{{int64(results[i].LatencyUS.P99 * 1e3), 1000}})}}
		}
		j := judge(results)
		if got, _, _ := strings.Cut(strings.Join(j.lines, ""), ":"); got != c.want || j.failed != (c.want == "FAIL") {
			t.Errorf("%+v: %q", c, j.lines)
		}
	}
}

func TestRateThatFailsAloneFailsInASweep(t *testing.T) {
	p99 := Objective{P99: 5 * time.Millisecond}
	at := func(rate float64, change func(int, *worker.Bars, *worker.Bars, *worker.State)) Result {
		r := mixedRound(1, p99, change)
		r.Rate, r.asked.Rate, r.OfferedPerS, r.P99BoundUS = rate, rate, 3*rate, 5000
		return r
	}
	slowIfLong := func(_ int, _, long *worker.Bars, _ *worker.State) { *long = worker.Bars{{1e6, 380}, {9e6, 20}} }
	disordered := at(2000, nil)
	disordered.OrderOK, disordered.OrderFault = false, "host 2: not the order of host 1"
	for want, results := range map[string][]Result{
		"^PASS: .* at 6,000 messages/s":              {at(1000, nil), at(2000, nil)},
		"^PASS: .* at 3,000 messages/s":              {at(1000, nil), at(2000, slowIfLong)},
		"^FAIL: .* the p99 exceeds 5 ms for 8000 B":  {at(1000, slowIfLong), at(2000, slowIfLong)},
		"^FAIL: Not all runs of Stampede were right": {at(1000, nil), disordered},
	} {
		if text, _ := summaryOf(t, results); !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("%q, want %q", text, want)
		}
	}
}

func TestObjectiveIsNotJudgedWithoutAVariant(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // no gcc
	plan := planOf(t, func(q *Request) { q.Base.Rate, q.Objective.P99 = 1000, time.Second })
	inC := plan.Runs[0]
	inC.Via = "libevs"
	plan.Runs = append(plan.Runs, inC)
	results, err := Run(t.Context(), Options{Plan: plan, Table: io.Discard, Progress: io.Discard})
	if results != nil || err == nil || !strings.Contains(err.Error(), "runs are left out") {
		t.Errorf("%d results: %v", len(results), err)
	}
}

func TestOrderAcrossGroupsIsClaimedOnlyForOneHandle(t *testing.T) {
	for _, oneHandle := range []bool{false, true} {
		r := mixedRound(1, Objective{}, nil)
		r.Groups, r.OneHandle = 8, oneHandle
		if text := describeCheck([]Result{r}); strings.Contains(text, "within each group") == oneHandle {
			t.Errorf("one handle: %t: %s", oneHandle, text)
		}
	}
}

func TestObjectiveThatCannotBeJudgedIsRefused(t *testing.T) {
	for want, change := range map[string]func(*Request){
		"p99 without --rate":       func(q *Request) { q.Objective.P99 = time.Second },
		"p99.9 with several rates": func(q *Request) { q.Objective.P999, q.Rates = time.Second, []float64{10, 20} },
		"p50 with several rates":   func(q *Request) { q.Objective.P50, q.Suites = time.Second, []string{loadSuite} },
	} {
		if _, err := ask(change).Plan(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestChartsUseAllRoundsThatReachedTheirRate(t *testing.T) {
	slow := func(_ int, short, _ *worker.Bars, _ *worker.State) { *short = worker.Bars{{9e6, 3600}} }
	results := []Result{mixedRound(1, Objective{}, nil), mixedRound(2, Objective{}, nil), mixedRound(3, Objective{}, slow)}
	results[0].RateNotReached = true
	for i := range results {
		results[i].Mix = ""
	}
	const p90 = 4
	if got := *percentileCharts(results)[0].Lines[0].Values[p90]; math.Abs(got-9000) > 10 {
		t.Errorf("the p90 is %g µs", got)
	}
	if got := *timeCharts(results)[0].Lines[0].Values[0]; got != 3000 {
		t.Errorf("the first peak is %g µs", got)
	}
}

func TestLogHasEachRoundOfEachHostAndSize(t *testing.T) {
	results := []Result{mixedRound(1, Objective{}, nil), mixedRound(2, Objective{}, nil)}
	counts := map[string]int64{}
	testenv.Must(t, eachHdr(results, func(name string, text []byte) error {
		for log := hdrhistogram.NewHistogramLogReader(bytes.NewReader(text)); strings.HasSuffix(name, ".hlog"); {
			h, err := log.NextIntervalHistogram()
			if h == nil {
				return err
			}
			counts[h.Tag()] += h.TotalCount()
		}
		return nil
	}))
	for tag, want := range map[string]int64{"": 36_000, "host-1": 12_000, "host-3": 12_000, "size-200": 32_400, "size-8000": 3600} {
		if counts[tag] != want {
			t.Errorf("the tag %q has %d values, want %d", tag, counts[tag], want)
		}
	}
}

func TestLongMixFitsInTheNameOfAFile(t *testing.T) {
	r := mixedRound(1000, Objective{}, nil)
	testenv.Must(t, r.asked.setMix("100k:100000,200k:100000,300k:100000,400k:100000,500k:100000,600k:100000,700k:100000,800k:100000"))
	r.asked.Groups, r.asked.OneHandle, r.asked.Via, r.asked.Machines = 8, true, "libevs-ring", 3
	dir := t.TempDir()
	testenv.Must(t, eachHdr([]Result{r}, func(name string, text []byte) error { return os.WriteFile(filepath.Join(dir, name), text, 0o600) }))
}

// redrawn saves results as JSON, changes the text, and draws it.
func redrawn(t *testing.T, results []Result, change func(string) string) (page string, err error) {
	t.Helper()
	var saved strings.Builder
	testenv.Must(t, writeJSON(&saved, results))
	path := filepath.Join(t.TempDir(), "page.html")
	err = Redraw(t.Context(), testenv.TempFile(t, "saved.json", change(saved.String())), new(strings.Builder), Outputs{Report: path})
	text, _ := os.ReadFile(path)
	return string(text), err
}

func TestSavedResultsGiveTheSamePage(t *testing.T) {
	missed := Objective{P50: time.Microsecond}
	for name, results := range map[string][]Result{
		"an objective":   {mixedRound(1, missed, nil), mixedRound(2, missed, nil)},
		"the first look": firstLookOn(t, "node%d", Card{Mbps: 1000}, Card{Mbps: 1000}, Card{Mbps: 1000}),
		"sweeps":         modelled(loadPlan(t, 2), 9000),
	} {
		results[0].command, results[0].date = "stampede bench", "long ago"
		results[0].announced = []string{"Measuring by unicast.", "Warning: a small MTU."}
		results[0].Repeated = []string{"a port was in use"}
		page, err := redrawn(t, results, strings.Clone)
		if want := pageOf(t, results); page != want || (err != nil) != results[0].hasObjective() {
			t.Errorf("%s: %v; the page has %d bytes, want %d", name, err, len(page), len(want))
		}
	}
}

func TestDamagedHistogramIsNotDrawn(t *testing.T) {
	results := []Result{mixedRound(1, Objective{P99: time.Second}, nil)}
	huge, err := hdrhistogram.New(1, worker.MaxLatency, 5).Encode(hdrhistogram.V2CompressedEncodingCookieBase)
	testenv.Must(t, err)
	for _, histogram := range []string{"MIST", string(huge)} {
		results[0].LatencyUS.Histogram = histogram
		if page, err := redrawn(t, results, strings.Clone); page != "" || err == nil || !strings.Contains(err.Error(), "run 1 is damaged") {
			t.Error(err)
		}
	}
}

func TestResultsOfAnEarlierReleaseAreDrawnAndCompared(t *testing.T) {
	const saved = "testdata/first-look-0.19.0.json.gz"
	path := filepath.Join(t.TempDir(), "page.html")
	testenv.Must(t, Redraw(t.Context(), saved, new(strings.Builder), Outputs{Report: path}))
	if page, err := os.ReadFile(path); !bytes.Contains(page, []byte("<h3>Throughput</h3>")) {
		t.Error(errors.Join(errors.New("the page has no chart"), err))
	}
	var g Gate
	testenv.Must(t, g.Read(t.Context(), saved))
	for seal, refused := range map[string]bool{"on": true, "off": false} {
		plan := planOf(t, func(q *Request) { q.Suites, q.Base.Seal = []string{"quick"}, seal })
		if err := g.checkEncryption(plan.Runs); (err != nil) != refused || refused && !strings.Contains(err.Error(), "--seal off") {
			t.Errorf("seal %s: %v", seal, err)
		}
	}
}
