package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/remote/hosts"
)

func TestResultsAreAnArrayOfTheSchema(t *testing.T) {
	s := short()
	s.Rate = 1000 // so that something is timed on a busy machine too
	r := newTestBench(newHub(s.Hosts).start).run(t.Context(), &site{}, &s)
	var b bytes.Buffer
	if err := writeJSON(&b, []Result{r}); err != nil {
		t.Fatal(err)
	}
	var all []map[string]any
	if err := json.Unmarshal(b.Bytes(), &all); err != nil || len(all) != 1 {
		t.Fatalf("%v: %s", err, &b)
	}
	for name, want := range map[string]any{
		"scenario": "flood", "engine": "stampede", "hosts": 3., "senders": 3., "size": 64., "guarantee": "agreed",
		"rate": 1000., "via": "receive", "order_ok": true, "lost": 0., "duplicates": 0., "damaged": 0.,
		"retransmits": 1. + 2 + 3, "gso": "on", "gro": "off", "transport": "multicast", "ip": 4., "socket": "udp",
		"wait": "block", "compress": "off", "loss_percent": 0., "seed": 0., "lab": false, "version": "test",
		"datagrams_per_train": 10., "datagrams_per_receive": 20., "datagrams_per_send": 25., "datagram_bytes": 1472., "warmup_s": 0.01,
		"configuration_changes": 0.,
	} {
		if got, ok := all[0][name]; !ok || got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	for _, name := range []string{"duration_s", "delivered_per_s", "mb_per_s", "cpu_ns_per_delivery", "cores", "rmem_max"} {
		if v, ok := all[0][name].(float64); !ok || v < 0 {
			t.Errorf("%s is %v", name, all[0][name])
		}
	}
	if kernel, ok := all[0]["kernel"].(string); !ok || kernel == "" {
		t.Errorf("kernel is %v", all[0]["kernel"])
	}
	latency, _ := all[0]["latency_us"].(map[string]any)
	for _, q := range []string{"p50", "p90", "p99", "p999", "max"} {
		if v, ok := latency[q].(float64); !ok || v <= 0 {
			t.Errorf("latency_us.%s is %v", q, latency[q])
		}
	}
	if hosts, ok := all[0]["per_host"].([]any); !ok || len(hosts) != 3 {
		t.Errorf("per_host is %v", all[0]["per_host"])
	}
}

func TestResultsOfFailedRunsAreValidToo(t *testing.T) {
	s := short()
	r := newTestBench(func(string, hosts.Launcher, *Scenario, []string) (*hosts.Process, error) {
		return nil, exec.ErrNotFound
	}).run(t.Context(), &site{}, &s)
	var b bytes.Buffer
	if err := writeJSON(&b, []Result{r}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(b.String(), `"order_ok": false`) || !strings.Contains(b.String(), exec.ErrNotFound.Error()) {
		t.Error(b.String())
	}
	b.Reset()
	if err := writeJSON(&b, nil); err != nil || strings.TrimSpace(b.String()) != "[]" {
		t.Errorf("no results: %q, %v", &b, err)
	}
}

func TestLeastHostCounts(t *testing.T) {
	s := Default()
	s.Size, s.Senders, s.Hosts = 1000, 1, 2
	r := newResult(&s, Environment{})
	out := func(delivered uint64, ns int64, cpu int64) []*worker.Outcome {
		return []*worker.Outcome{{
			Warm: worker.Mark{At: 1000, Delivered: 50, CPU: 500}, End: worker.Mark{At: 1000 + ns, Delivered: 50 + delivered, CPU: 500 + cpu},
			Clients: []worker.Client{{Sent: 11, Order: worker.Digest{Senders: []worker.Seen{{Distinct: 11}}}}},
		}}
	}
	r.add([][]*worker.Outcome{out(1000, 1e9, 4e6), out(1500, 2e9, 6e6)}, machineTime{})
	if r.DeliveredPerS != 750 || r.MBPerS != 0.75 || r.DurationS != 2 {
		t.Errorf("%g/s, %g MB/s in %g s", r.DeliveredPerS, r.MBPerS, r.DurationS)
	}
	if r.CPUNsPerDelivery != 1e7/2500 {
		t.Errorf("%g ns of processor a delivery", r.CPUNsPerDelivery)
	}
}

func TestHistogramsOfAllHostsAreOne(t *testing.T) {
	all := worker.NewHistogram()
	for host := range 3 {
		h := worker.NewHistogram()
		for i := range 1000 {
			h.RecordValue(int64(1000 * (host*1000 + i + 1)))
		}
		worker.BarsOf(h).AddTo(all)
	}
	worker.BarsOf(worker.NewHistogram()).AddTo(all) // of a host that sent nothing
	l := quantiles(all)
	near := func(got, want float64) bool { return math.Abs(got-want) <= want/500 }
	if l.Count != 3000 || !near(l.P50, 1500) || !near(l.P99, 2970) || !near(l.Max, 3000) {
		t.Errorf("%+v", *l)
	}
}

func TestBusyTimeIgnoresTheSampledCounters(t *testing.T) {
	stat := func(first string, at int64) []cpuReading {
		return []cpuReading{parseStat(first+"\ncpu0 1\ncpu1 1\nintr 5\n", at*tick, at*tick)}
	}
	from := stat("cpu  100 20 30 1000 7 5 9 3 0 0", 5000)
	want := machineTime{busy: 40 * tick, softirq: 2 * tick, stolen: 5 * tick, total: 200 * tick}
	for _, user := range []string{"100", "300"} {
		if got := timeBetween(from, stat("cpu  "+user+" 20 30 1150 12 5 11 8 0 0", 5100)); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	for _, line := range []string{"", "cpu", "cpu0 1 2 3 4 5 6 7 8", "cpu 1 2 3 4 5 6", "cpu 1 2 x 4 5 6 7 8", "cpu 0 0 0 0 0 0 0 0"} {
		if got := timeBetween(from, stat(line, 5100)); got != (machineTime{}) {
			t.Errorf("%q: %+v", line, got)
		}
	}
}

func TestCoarseClockDoesNotDistortBusyTimeOfManyCores(t *testing.T) {
	const cores, busy = 128, 100
	stat := func(user, idle, at int64) []cpuReading {
		text := fmt.Sprintf("cpu  %d 0 0 %d 0 0 0 0", user, idle) + strings.Repeat("\ncpu0 1", cores)
		return []cpuReading{parseStat(text, at*tick, (at+1)*tick)}
	}
	const total = 100.5 * cores // The uptime shows this interval as 100 ticks or as 101.
	for _, shown := range []int64{100, 101} {
		if got := timeBetween(stat(0, 1, 0), stat(busy, 1+total-busy, shown)); got.busy != busy*tick {
			t.Errorf("after %d ticks: busy for %d ticks, want %d", shown, got.busy/tick, busy)
		}
	}
}

func TestProcessorTime(t *testing.T) {
	for _, c := range []struct {
		name                       string
		own, busy, softirq, result int64
	}{
		{"softirqs are booked apart", 100, 150, 50, 150},
		{"softirqs are in the processes' time", 100, 102, 50, 102},
		{"others use the machine", 100, 900, 50, 150},
		{"ticks are coarser", 100, 90, 20, 100},
		{"not known", 100, 0, 0, 100},
	} {
		if got, source := (machineTime{busy: c.busy, softirq: c.softirq, total: 10 * c.busy}).spent(c.own, false); got != c.result || source != cpuProcesses {
			t.Errorf("%s: %d of %s, want %d", c.name, got, source, c.result)
		}
	}
}

// In a lab all of the machine's work is taken for the lab's.
func TestProcessorTimeOfALab(t *testing.T) {
	if got, source := (machineTime{busy: 900, softirq: 20, total: 1000}).spent(100, true); got != 900 || source != cpuMachine {
		t.Errorf("%d of %s", got, source)
	}
	if got, source := (machineTime{}).spent(100, true); got != 100 || source != cpuProcesses {
		t.Errorf("where there is no /proc/stat: %d of %s", got, source)
	}
}

func TestTableLinesUp(t *testing.T) {
	s, long := Default().named(), Default().named()
	long.Name = "a name that is longer than most"
	r := resultOf(s, 1234567, 89.5)
	retried, bad := r, r
	retried.Tries, retried.Repeated = 2, []string{"no port"}
	bad.Lost, bad.JoinS = 3, 1
	if bad.withhold(); bad.DeliveredPerS+bad.JoinS > 0 {
		t.Errorf("a wrong run has the figures %+v", bad)
	}
	var b bytes.Buffer
	table := newRunTable(&b, []Scenario{s, long}, true)
	table.begin(&s, []Scenario{s}, r.Environment)
	for _, r := range []*Result{&r, &retried, &bad} {
		table.row(r)
	}
	_, rows, _ := strings.Cut(b.String(), "\n\n")
	lines := strings.Split(strings.TrimSpace(rows), "\n")
	at := len([]rune(lines[0])) - len("order")
	cell := func(line string) string { return string([]rune(line)[at:]) }
	if cell(lines[0]) != "order" || cell(lines[1]) != "ok" || cell(lines[2]) != "ok" || cell(lines[3]) != "WRONG" {
		t.Errorf("table:\n%s", &b)
	}
	if !strings.Contains(lines[4], "3 deliveries lost") {
		t.Errorf("reason: %q", lines[4])
	}
}

func TestGrouped(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 999: "999", 1000: "1,000", 999999.7: "1,000,000", 12345678: "12,345,678"} {
		if got := grouped(v); got != want {
			t.Errorf("%g is written %s, want %s", v, got, want)
		}
	}
}

// floodOf is a result of one engine in one repetition.
func floodOf(engine string, repetition int, rate float64) Result {
	s := Default().named()
	s.Engine, s.Repetition, s.Size = engine, repetition, 1000
	return resultOf(s, rate, 0)
}

// resultOf is a right result of a run.
func resultOf(s Scenario, rate, p50 float64) Result {
	r := newResult(&s, Environment{})
	r.DeliveredPerS, r.MBPerS, r.OrderOK = rate, rate*float64(s.Size)/1e6, true
	if p50 > 0 {
		r.LatencyUS = &Latency{P50: p50, Count: 1000}
	}
	return r
}

func TestRatioIsToTheRawRunOfTheSameRepetition(t *testing.T) {
	wrong := floodOf("raw", 3, 1)
	wrong.Lost = 1
	results := []Result{
		floodOf("stampede", 1, 300), floodOf("raw", 1, 1000), floodOf("corosync-udp", 1, 3),
		floodOf("raw", 2, 500), floodOf("stampede", 2, 400), floodOf("stampede", 3, 100), wrong,
	}
	relate(results)
	for i, want := range []float64{0.3, 0, 0, 0, 0.8, 0, 0} {
		if results[i].Ratios["raw"] != want {
			t.Errorf("%s, repetition %d: %g, want %g", results[i].Engine, results[i].Repetition, results[i].Ratios["raw"], want)
		}
	}
	if got := results[0].Ratios["corosync-udp"]; got != 100 {
		t.Errorf("%g times Corosync", got)
	}
}

func TestRatioIsToTheRunThatDiffersInOneThing(t *testing.T) {
	run := func(change func(*Scenario), rate, p50 float64) Result {
		s := Default()
		change(&s)
		return resultOf(s.named(), rate, p50)
	}
	paced := func(engine string, hosts int) func(*Scenario) {
		return func(s *Scenario) { s.Engine, s.Rate, s.Hosts, s.Senders = engine, 100, hosts, hosts }
	}
	results := []Result{
		run(func(s *Scenario) { s.Loss = 5 }, 300, 0),
		run(func(s *Scenario) { s.Loss = 5; s.Size = 9 }, 300, 0),
		run(func(s *Scenario) {}, 1000, 0),
		run(func(s *Scenario) { paced("stampede", 3)(s); s.Via = "serve"; s.Guarantee = "safe" }, 300, 120),
		run(paced("roundtrip", 2), 200, 80),
		run(paced("roundtrip", 3), 300, 100),
		run(paced("stampede", 3), 300, 150),
		run(func(s *Scenario) { paced("stampede", 3)(s); s.Rate = 10 }, 30, 100),
		run(func(s *Scenario) { s.Engine = "roundtrip" }, 1, 1),
		run(func(s *Scenario) { s.Via, s.Clients = "libevs", 4 }, 300, 0),
		run(func(s *Scenario) { s.Via, s.Clients = "daemon", 4 }, 600, 0),
		run(func(s *Scenario) { s.Via, s.Clients = "libevs-each", 1 }, 100, 0),
	}
	relate(results)
	for i, want := range []map[string]float64{
		{"lossless": 0.3}, nil, nil, {"roundtrip": 1.2, "roundtrip-2": 1.5}, nil, nil,
		{"roundtrip": 1.5, "roundtrip-2": 1.875}, nil, nil,
		{"daemon": 0.5}, nil, nil,
	} {
		got := results[i].Ratios
		for name, v := range want {
			if got[name] != v {
				t.Errorf("%d: %s is %g, want %g", i, name, got[name], v)
			}
		}
		if len(got) != len(want) {
			t.Errorf("%d: %v, want %v", i, got, want)
		}
	}
}

func TestSaturationIsTheLeastOfItsFloods(t *testing.T) {
	flood := func(via string, rate float64) Result {
		s := Default()
		s.Via = via
		return resultOf(s.named(), rate, 0)
	}
	wrong, other := flood("serve", 10), flood("serve", 20)
	wrong.Lost, other.asked.Guarantee = 1, "safe"
	s := Default()
	s.Load, s.Via = 50, "receive"
	if got := saturation([]Result{flood("serve", 900), flood("receive", 700), wrong, other}, &s); got != 700 {
		t.Errorf("%g", got)
	}
	if got := saturation([]Result{wrong, other}, &s); got != 0 {
		t.Errorf("%g where no flood was right", got)
	}
}

func TestShareOfASaturationIsItsRate(t *testing.T) {
	flood := short()
	flood.Size = 8000 // which a hub moves slowly enough for 10 %
	share := flood
	share.Load = 10
	var h *hub
	r := newTestBench(func(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error) {
		if name == "host 1" {
			h = newHub(s.Hosts)
		}
		return h.start(name, at, s, command)
	})
	results, err := r.runAll(t.Context(), []Scenario{flood, share.named()})
	if err != nil || len(results) != 2 || results[0].Wrong() != nil {
		t.Fatalf("%d results, %v", len(results), err)
	}
	if err := results[1].Wrong(); err != nil {
		t.Fatal(err)
	}
	if got, want := results[1].Rate, results[0].DeliveredPerS/30; got < want*0.999 || got > want*1.001 {
		t.Errorf("10 %% of %g/s, three senders: %g/s each", results[0].DeliveredPerS, got)
	}
	// Without a flood there is nothing that it could be a share of.
	results, err = r.runAll(t.Context(), []Scenario{share.named()})
	if err != nil || len(results) != 1 || !strings.Contains(results[0].Error, "no saturation") {
		t.Errorf("%+v, %v", results, err)
	}
}

func TestSummaryHasMediansOfWhatWasRight(t *testing.T) {
	results := []Result{floodOf("stampede", 1, 300), floodOf("stampede", 2, 100), floodOf("stampede", 3, 200), floodOf("stampede", 4, 9000)}
	results[3].OrderOK = false
	var table bytes.Buffer
	writeSummary(&table, results, true)
	lines := strings.Split(strings.TrimSpace(table.String()), "\n")
	fields := strings.Fields(lines[len(lines)-1])
	if got := strings.Join(fields, " "); got != "flood stampede 1000 agreed 200 100 … 300 0.2 - - - 3/4" {
		t.Errorf("%s", got)
	}
	table.Reset()
	writeSummary(&table, results[:0], true)
	results[0].Repetition = 0
	writeSummary(&table, results[:1], true)
	if table.Len() > 0 {
		t.Errorf("a summary of one run: %s", &table)
	}
}

func TestSummaryHasTheColumnsOfItsFigures(t *testing.T) {
	a, b := floodOf("stampede", 1, 300), floodOf("stampede", 2, 300)
	a.GapMS, b.GapMS = 320, 340
	results := []Result{a, floodOf("raw", 1, 1000), b, floodOf("raw", 2, 600)}
	relate(results)
	var table bytes.Buffer
	writeSummary(&table, results, true)
	for _, want := range []string{" gap ms       max  ÷raw  right", " 330.0     340.0  0.40    2/2", "       -         -     -    2/2"} {
		if !strings.Contains(table.String(), want) {
			t.Errorf("no %q in\n%s", want, &table)
		}
	}
}
