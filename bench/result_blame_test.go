package bench

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"stampede/bench/internal/worker"
)

// roundWith returns a round with a bound of 5 ms for the p99, in which all messages take so many ms at each host.
func roundWith(t *testing.T, line string, change func(*Result), ms ...int64) []Result {
	s := shortWith(t, "rate=1000 duration=2s "+line)
	r := newResult(&s, Environment{})
	r.Objective.P99 = 5 * time.Millisecond
	r.OrderOK = true
	r.OfferedPerS = s.offered()
	r.DeliveredPerS = r.OfferedPerS
	for i, latency := range ms {
		r.PerHost = append(r.PerHost, HostResult{Host: i + 1, DurationS: 2, LatencyUS: latencyOf(worker.Bars{{latency * 1e6, 2000}})})
	}
	if change != nil {
		change(&r)
	}
	return []Result{r}
}

func fallsBehind(r *Result) { r.RateNotReached = true }

func TestVerdictNamesTheHostThatStandsOut(t *testing.T) {
	const gateway = "engine=replica senders=1 in-flight=1"
	pauses := func(ms ...float64) func(*Result) {
		return func(r *Result) {
			for i, longest := range ms {
				r.PerHost[i].LongestPauseMS = longest
				r.PerHost[i].PausedMS = 2 * longest
			}
		}
	}
	roundTrips := func(ms ...float64) func(*Result) {
		return func(r *Result) {
			fallsBehind(r)
			for i, own := range ms {
				r.PerHost[i].CongestedRoundTripUS = own * 1e3
			}
		}
	}
	misses := func(missed ...uint64) func(*Result) {
		return func(r *Result) {
			fallsBehind(r)
			for i, n := range missed {
				r.PerHost[i].Datagrams = Datagrams{Received: 5000, Missed: n}
			}
		}
	}
	uncertain := func(r *Result) { r.ClockUncertaintyUS = 20_000 }
	on := func(fileSystem string) func(*Result) {
		return func(r *Result) { r.PerHost[1].FileSystem = fileSystem }
	}
	for name, c := range map[string]struct {
		results []Result
		want    string
		named   string // the numbers of all hosts in the verdict
	}{
		"slow port":             {roundWith(t, "", fallsBehind, 10, 10, 352), `FAIL: .* rate not reached.* at host 3 \(352 ms\), against at most 10 ms`, "3"},
		"two slow ports":        {roundWith(t, "hosts=5", fallsBehind, 10, 200, 10, 352, 9), "FAIL: .* rate not reached", "42"},
		"all ports slow":        {roundWith(t, "", fallsBehind, 200, 340, 352), "FAIL: .* rate not reached", ""},
		"one delays all":        {roundWith(t, "", nil, 10, 90, 10), "FAIL: .* at every host .* stands out at host 2", "2"},
		"all alike":             {roundWith(t, "", nil, 8, 9, 10), `FAIL: .* at every host \(8 ms to 10 ms\).$`, ""},
		"within the bound":      {roundWith(t, "", nil, 1, 1, 4), "PASS", ""},
		"one pauses":            {roundWith(t, "", pauses(300, 4, 0), 280, 290, 290), "FAIL: .* host 1 stood still for up to 300 ms", "1"},
		"all pause":             {roundWith(t, "", pauses(300, 280, 310), 280, 290, 290), "FAIL", ""},
		"pause too short":       {roundWith(t, "", pauses(20, 0, 0), 280, 290, 290), "FAIL", ""},
		"clocks":                {roundWith(t, "", uncertain, 6, 6, 25), "FAIL", ""},
		"sound service":         {roundWith(t, gateway, on("ext4"), 1, 1, 1, 2), "PASS: 1,000 commands/s", ""},
		"replica lags":          {roundWith(t, gateway, nil, 1, 1, 352, 2), "FAIL: .* exceeds 5 ms at host 3", "3"},
		"gateway is slow":       {roundWith(t, gateway, nil, 1, 1, 1, 50), "FAIL: .* exceeds 5 ms at gateway", ""},
		"answers need no clock": {roundWith(t, gateway, uncertain, 1, 15, 1, 2), "PASS", ""},
		"no answers":            {roundWith(t, gateway, nil, 1, 1, 1), "FAIL: .* no message was timed", ""},
		"no disk":               {roundWith(t, gateway, on("tmpfs"), 1, 1, 1, 2), "FAIL: .* not on disk: host 2 .* --dir", "2"},
		"slow service":          {roundWith(t, "engine=replica", fallsBehind, 10, 352, 10), "FAIL: .* in 1 of 1 rounds; the p50 stands out", "2"},
		"polling caller":        {roundWith(t, "engine=replica via=poll", fallsBehind, 99, 99, 99), "FAIL: .* add --stream", ""},
		"one throttles all":     {roundWith(t, gateway, roundTrips(1.4, 1.6, 42), 700, 700, 710, 700), "FAIL: .* the network limits the senders", "3"},
		"all paths are full":    {roundWith(t, gateway, roundTrips(38, 44, 72), 700, 700, 710, 700), "FAIL", ""},
		"only one path":         {roundWith(t, gateway, roundTrips(1, 40), 700, 700, 710, 700), "FAIL", ""},
		"one port drops":        {roundWith(t, gateway, misses(0, 2, 120), 700, 700, 710, 700), "FAIL: .* misses 2.4 %", "3"},
		"all ports drop":        {roundWith(t, gateway, misses(0, 100, 120), 700, 700, 710, 700), "FAIL", ""},
		"few callers":           {roundWith(t, "engine=replica clients=2", fallsBehind, 99, 99, 99), "FAIL: .* leave out --clients", ""},
		"short stream":          {roundWith(t, "engine=replica stream=true in-flight=2", fallsBehind, 99, 99, 99), "FAIL: .* leave out --in-flight", ""},
	} {
		text, _ := summaryOf(t, c.results)
		named := ""
		for _, m := range regexp.MustCompile(`host (\d)`).FindAllStringSubmatch(text, -1) {
			named += m[1]
		}
		if !regexp.MustCompile("^"+c.want).MatchString(text) || named != c.named {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestSweepInMemoryDoesNotPass(t *testing.T) {
	for fileSystem, want := range map[string]string{"ext4": "PASS", "tmpfs": "FAIL"} {
		results := roundWith(t, "engine=replica", func(r *Result) {
			r.P99BoundUS = 5000
			r.LatencyUS = r.PerHost[0].LatencyUS
			r.PerHost[0].FileSystem = fileSystem
		}, 1, 1, 1)
		if text, _ := summaryOf(t, results); !strings.HasPrefix(text, want) {
			t.Errorf("%s: %s", fileSystem, text)
		}
	}
}

func TestHostsAreShownIfNoRoundReachedItsRate(t *testing.T) {
	var text strings.Builder
	writeTails(&text, roundWith(t, "", fallsBehind, 10, 10, 352))
	if !regexp.MustCompile(`(?m)^host 3 +352 ms`).MatchString(text.String()) {
		t.Errorf("the table is %q", &text)
	}
}

func TestPageMarksOnlyTheLossThatFails(t *testing.T) {
	for missed, want := range map[uint64]string{600: "15 %", 24: ""} {
		results := []Result{mixedRound(1, Objective{P99: time.Second}, func(host int, _, _ *worker.Bars, state *worker.State) {
			state.Missed = 12
			if host == 3 {
				state.Missed = missed
			}
		})}
		marked := ""
		for _, row := range appendTails(nil, results, (*Result).hasOwnTails)[0].Tables[0].Rows {
			for _, cell := range row {
				if cell.Bad {
					marked += cell.Text
				}
			}
		}
		if marked != want {
			t.Errorf("%d datagrams missed: %q is marked, want %q", missed, marked, want)
		}
	}
}

func TestQueueAtOnePortLengthensOnlyTheRoundTripToItsHost(t *testing.T) {
	const short, long = time.Millisecond, 40 * time.Millisecond
	hosts := [][]*worker.Outcome{
		{{RoundTrips: map[int]time.Duration{2: short, 3: long}}},
		{{RoundTrips: map[int]time.Duration{1: short, 3: long}}},
		{{RoundTrips: map[int]time.Duration{1: long, 2: long}}},
		{{}}, // a gateway
	}
	for host, want := range map[int]float64{1: 1000, 2: 1000, 3: 40_000, 4: 0} {
		if got := shortestRoundTrip(hosts, host); got != want {
			t.Errorf("host %d: %g µs, want %g", host, got, want)
		}
	}
}
