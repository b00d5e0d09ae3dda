package bench

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

func quickRuns(t *testing.T, firstLook bool) []Scenario {
	return planOf(t, func(q *Request) {
		q.Suites = []string{"quick"}
		q.FirstLook = firstLook
	}).Runs
}

func TestFirstLookKeepsReleasedRunsInPlace(t *testing.T) {
	quick, all := quickRuns(t, false), quickRuns(t, true)
	if !slices.Equal(all[:len(quick)], quick) {
		t.Errorf("%+v", all)
	}
	for i, want := range []string{"flood raw", "failover, latency 1000/s crash-notice=true detect=3s", "echo 1000/s bare UDP"} {
		if got := all[len(quick)+i].about(); got != want {
			t.Errorf("%q in place of %q", got, want)
		}
	}
}

// firstLookOn returns results with long figures and a warning, from machines with these cards, or from loopback.
func firstLookOn(t *testing.T, name string, cards ...Card) (results []Result) {
	plan := planOf(t, func(q *Request) {
		q.Suites = []string{"quick"}
		q.FirstLook = true
		q.Base.Machines = len(cards)
		q.Base.Hosts = cmp.Or(len(cards), q.Base.Hosts)
	})
	for _, s := range plan.Runs {
		r := resultOf(s, 12_345_678, 80)
		switch {
		case s.engine().baseline:
			r = resultOf(s, 123_456_789, 40)
		case !s.sealed():
			r = resultOf(s, 11_111_111, 90)
		}
		r.Version = "0.6.0+0123456789ab.dirty"
		r.GapMS = 310
		if s.CrashNotice {
			r.GapMS = 4
		}
		r.LackedCPU = "lacked CPU time"
		r.PerHost = make([]HostResult, s.Hosts)
		r.PerHost[0] = HostResult{Sent: 2200, Delivered: 12_345_678}
		for i := range min(len(cards), s.Hosts) {
			r.PerHost[i].Name = fmt.Sprintf(name, i+1)
			r.PerHost[i].Card = &cards[i]
			r.ClockUncertaintyUS = 123
		}
		r.addState(&worker.State{Wait: s.Wait, GSO: "on", GRO: "off", SentData: 100, SentDatagrams: 120, SendCalls: 4, ReceivedDatagrams: 50, ReceiveCalls: 2})
		results = append(results, r)
	}
	results[0].firstLook = true
	return results
}

func TestFirstLookFitsOneScreenOnABusyMachine(t *testing.T) {
	fast := Card{Interface: "enp129s0f0np0", PCI: "15b3:1017", Driver: "mlx5_core", Mbps: 400_000, MTU: 9000}
	slow := Card{Interface: "enp129s0f1np1", PCI: "8086:1572", Driver: "i40e", Mbps: 10_000, MTU: 1500}
	for name, c := range map[string]struct {
		results []Result
		want    []string
	}{
		"loopback": {firstLookOn(t, ""), []string{"3 processes", "IPv4 multicast (round trip: unicast) on loopback"}},
		"three": {firstLookOn(t, "node%d", fast, fast, fast),
			[]string{"3 machines: node1, node2, node3", "IPv4 multicast", "card enp129s0f0np0 15b3:1017, driver mlx5_core", "123 µs"}},
		"many": {firstLookOn(t, "node%d.rack17.cluster.example.org", append(slices.Repeat([]Card{fast}, 15), slow)...),
			[]string{"16 machines: node1.rack17.cluster.example.org, …, node16.", "i40e"}},
	} {
		var out strings.Builder
		writeFirstLook(&out, c.results)
		lines := strings.Split(out.String(), "\n") // the last one is for the prompt
		if slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > 80 }) ||
			regexp.MustCompile(`sequencer|leader|flood|train|processor|member|configuration`).MatchString(out.String()) {
			t.Errorf("%s: a long line, or a term of the glossary:\n%s", name, &out)
		}
		screen := strings.Join(strings.Fields(strings.Join(lines[max(0, len(lines)-24):], " ")), " ")
		for _, want := range append(c.want,
			"Stampede 0.6.0", "encrypted unencrypted socket limit", "64 bytes 12,345,678 11,111,111 123,456,789",
			"1,350 bytes 12,345,678 11,111,111 123,456,789", "80 µs 40 µs", "host 310 ms pause with the optional crash notice 4 ms",
			"22.0 messages per datagram", "30.0 datagrams per system call when sending, 25.0",
			"sendmmsg yes, recvmmsg yes, GSO yes, GRO no", "Checked in all 12 runs", "--wide has the other runs",
		) {
			if strings.Count(screen, want) != 1 {
				t.Errorf("%s: %q is not on the screen once:\n%s", name, want, &out)
			}
		}
		if !strings.Contains(out.String(), "lacked CPU") {
			t.Errorf("%s: the warning is missing:\n%s", name, &out)
		}
	}
}

func TestSocketLimitWithLossesIsALowerBound(t *testing.T) {
	results := firstLookOn(t, "")
	for i := range results {
		results[i].Retransmits = 2 // Two of the 120 datagrams are sent again.
	}
	var out strings.Builder
	writeFirstLook(&out, results)
	if text := out.String(); strings.Count(text, ">") != 2 || !strings.Contains(text, " >123,456,789") || !strings.Contains(text, "has lost datagrams") {
		t.Error(text)
	}
}

func TestPageHasTheNamesAndTheCountOfTheScreen(t *testing.T) {
	results := firstLookOn(t, "")
	var page strings.Builder
	testenv.Must(t, writeReport(&page, results))
	for _, want := range []string{describeCheck(results), ">socket limit<", ">socket limit (raw)<", "on loopback"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// screenOf returns the words of the first look, separated by single spaces.
func screenOf(results []Result) string {
	var out strings.Builder
	writeFirstLook(&out, results)
	return strings.Join(strings.Fields(out.String()), " ")
}

func TestShareOfTheLinkReplacesAMisleadingSocketLimit(t *testing.T) {
	// Each of three hosts delivers 1,350 Mbit/s, of which 900 come through its link.
	const rate = 125_000
	for name, c := range map[string]struct {
		cardMbps              uint64
		probedMbps, plainRate float64
		want                  string
	}{
		"full links":                 {1000, 950, rate + 1, "link: 90 %"},
		"a virtual card":             {10_000, 1000, rate / 2, "link: 90 %"},
		"a card without a speed":     {0, 1800, rate / 2, "link: 50 %"},
		"a probe that was too slow":  {1000, 400, rate / 2, "link: 90 %"},
		"no known speed":             {0, 0, rate / 2, "unknown"},
		"a port with a small buffer": {10_000, 0, rate / 2, "unknown"},
		"fast links":                 {10_000, 0, 2 * rate, ">250,000"},
	} {
		results := firstLookOn(t, "node%d", slices.Repeat([]Card{{Mbps: c.cardMbps}}, 3)...)
		results = filter(results, func(r Result) bool { return r.Size == 1350 })
		for _, r := range pointers(results) {
			r.DeliveredPerS = rate
			r.MBPerS = rate * 1350 / 1e6
			r.probedMbps = c.probedMbps
			if r.engine().baseline {
				r.DeliveredPerS = c.plainRate
				r.Retransmits = 2
			}
		}
		screen := screenOf(results)
		if !strings.Contains(screen, "125,000 125,000 "+c.want) || strings.Contains(screen, "has lost") != strings.HasPrefix(c.want, ">") {
			t.Errorf("%s: want %q: %s", name, c.want, screen)
		}
	}
}

func TestGROIsInUseOnlyIfEachHostGotMergedDatagrams(t *testing.T) {
	for packets, want := range map[[2]uint64]string{{5, 5}: "GRO yes", {50, 50}: "GRO no", {5, 50}: "GRO no", {50, 5}: "GRO no"} {
		r := resultOf(Default().named(), 1, 1)
		for _, n := range packets {
			r.addState(&worker.State{GSO: "on", GRO: "on", SentData: 50, ReceivedDatagrams: 50, ReceivedTrains: n})
		}
		if got := strings.Join(r.batchingNotes(), " "); !strings.Contains(got, want) {
			t.Errorf("two hosts got 50 datagrams each, in %d packets: %s", packets, got)
		}
	}
}

func TestOnlyThePageOfTheFirstLookWarnsAboutTheP99(t *testing.T) {
	results := firstLookOn(t, "")
	results[0].LatencyUS = &Latency{P50: 100, P99: 50_000, Count: 1000}
	results[0].PerHost[0].LongestPauseMS = 50
	results[0].PerHost[0].PausedMS = 500
	var page strings.Builder
	testenv.Must(t, writeReport(&page, results))
	if screen := screenOf(results); strings.Contains(screen, "p99") || !strings.Contains(page.String(), "pauses explain the p99") {
		t.Error(screen)
	}
}

func TestOnlyDifferingDeliveriesAreCalledWrong(t *testing.T) {
	for _, c := range []struct {
		fault Result
		want  string
	}{
		{Result{Error: "no host was ready"}, "failed"},
		{Result{Error: "a wrong answer", OrderFault: "a wrong answer"}, "WRONG"},
		{Result{OrderFault: "hosts 1 and 2 differ"}, "WRONG"},
		{Result{OrderOK: true, Lost: 1}, "WRONG"},
	} {
		results := firstLookOn(t, "")
		c.fault.Scenario = results[1].Scenario
		c.fault.asked = results[1].asked
		results[1] = c.fault
		cell, screen, page := orderColumn.cell(&row{Result: &c.fault}), screenOf(results), describeFaults(results)
		if cell != c.want || !strings.Contains(screen, "1,350 bytes "+c.want) || !strings.Contains(page, strings.ToLower(c.want)+", and have no") {
			t.Errorf("%v: want %q:\n%s\n%s\n%s", c.fault.Wrong(), c.want, cell, screen, page)
		}
	}
}
