package bench

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// pacedResult is a run of 2 s in which three hosts are to send 1000 messages/s each. They do, with a latency of 1 ms at
// the sender and 50 ms at the others, unless change says otherwise.
func pacedResult(change func(host int, o *worker.Outcome, c *worker.Client)) Result {
	s := Default()
	s.Rate, s.Duration, s.Machines = 1000, 2*time.Second, 3
	r := newResult(new(s.named()), Environment{})
	var hosts [][]*worker.Outcome
	for host := 1; host <= 3; host++ {
		o := &worker.Outcome{End: worker.Mark{At: 2e9, Delivered: 6000}}
		o.Clients = []worker.Client{{Own: worker.Bars{{1e6, 2000}}, All: worker.Bars{{1e6, 2000}, {50e6, 4000}}}}
		change(host, o, &o.Clients[0])
		hosts = append(hosts, []*worker.Outcome{o})
	}
	r.add(hosts, machineTime{})
	r.addStarved()
	return r
}

// wantShown checks that both tables and the report have a text, or that none has it.
func wantShown(t *testing.T, r Result, text string, want bool) {
	t.Helper()
	var outputs [3]strings.Builder
	for i, wide := range []bool{false, true} {
		table := newRunTable(&outputs[i], []Scenario{r.asked}, wide)
		table.begin(&r.asked, []Scenario{r.asked}, r.Environment)
		table.row(&r)
		writeCaveats(&outputs[i], []Result{r})
	}
	testenv.Must(t, writeReport(&outputs[2], []Result{r}))
	for i := range outputs {
		if strings.Contains(strings.Join(strings.Fields(outputs[i].String()), " "), text) != want {
			t.Errorf("output %d has %q: %v\n%s", i, text, !want, &outputs[0])
		}
	}
}

func TestOnlyASteadyBacklogMissesTheRate(t *testing.T) {
	for name, c := range map[string]struct {
		delivered uint64
		own       worker.Bars
		missed    bool
	}{
		"all in time":               {6000, worker.Bars{{1e6, 2000}}, false},
		"a stall at the end":        {5400, worker.Bars{{1e6, 1800}, {1e8, 200}}, false},
		"distant hosts, no warm-up": {5400, worker.Bars{{2e8, 2000}}, false},
		"3 % above the capacity":    {5820, worker.Bars{{15e6, 500}, {45e6, 1000}, {75e6, 500}}, true},
		"2 % short":                 {5880, worker.Bars{{15e6, 500}, {45e6, 1500}}, false},
		"senders gave up":           {1364, worker.Bars{{3e9, 300}}, true},
		"senders stayed in warm-up": {100, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := pacedResult(func(_ int, o *worker.Outcome, k *worker.Client) {
				o.End.Delivered, k.Own, k.All = c.delivered, c.own, c.own
			})
			wantShown(t, r, "rate not reached", c.missed)
			wantShown(t, r, "only 90 % of the rate", c.delivered == 5400)
			if _, hasRatio := r.figure(true); hasRatio == c.missed || r.Wrong() != nil || reasonToRepeat(&r, nil) != "" {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestDeliveryAtOtherMachinesIsShown(t *testing.T) {
	r := pacedResult(func(int, *worker.Outcome, *worker.Client) {})
	if l := r.LatencyOthersUS; l.Count != 12000 || math.Abs(l.P50-50e3) > 100 || r.LatencyAllUS != nil {
		t.Errorf("%+v, %+v", l, r.LatencyAllUS)
	}
	r.ClockUncertaintyUS = 80
	wantShown(t, r, "other hosts ±80 µs", true)
	wantShown(t, r, "until its delivery at the sender", true)
}

func TestPausesAreNamedIfTheyExplainTheTail(t *testing.T) {
	for pause, want := range map[int64]bool{0: false, 10e6: false, 95e6: true} {
		r := pacedResult(func(host int, o *worker.Outcome, c *worker.Client) {
			if c.Own, c.All = (worker.Bars{{42e3, 1900}, {91e6, 100}}), nil; host == 2 {
				o.Pauses = worker.Pauses{Longest: pause, Total: pause}
			}
		})
		wantShown(t, r, "pauses explain the p99: host 2", want)
	}
}

func TestOneStarvedHostIsNamed(t *testing.T) {
	for others, want := range map[int64]bool{1e7: true, 9e8: false} {
		r := pacedResult(func(host int, o *worker.Outcome, _ *worker.Client) {
			if o.End.CPUWait = others; host == 3 {
				o.End.CPUWait = 1e9
			}
		})
		wantShown(t, r, "host 3 could not run for 50 %", want)
	}
}

func TestBusyCallersBesideIdleWorkersOfEtcdAreNotStarved(t *testing.T) {
	r := Result{Engine: "etcd", PerHost: []HostResult{{CPUWaitPercent: 50}, {}, {}}}
	r.addStarved()
	if r.LackedCPU != "" {
		t.Error(r.LackedCPU)
	}
}

func TestPercentilesEndWithTheSamples(t *testing.T) {
	r := pacedResult(func(_ int, _ *worker.Outcome, c *worker.Client) { c.Own, c.All = worker.Bars{{1e6, 1}}, nil })
	r.RateNotReached = false
	if cells := fmt.Sprint((&row{Result: &r}).cells([]column{briefP50, briefP99, timedColumn})); cells != "[[1 ms - 3]]" {
		t.Error(cells)
	}
	c := percentileCharts([]Result{r})[0]
	if first := c.X.Names[slices.Index(c.Lines[0].Values, nil)]; first != "75" {
		t.Errorf("the line of three samples ends before %s %%", first)
	}
}

func TestDataInMemoryIsNamed(t *testing.T) {
	for name, want := range map[string]bool{"tmpfs": true, "ext4": false} {
		wantShown(t, pacedResult(func(_ int, o *worker.Outcome, _ *worker.Client) { o.FileSystem = name }), "not on disk", want)
	}
}

// Far more is due than any machine can send.
func TestOverloadedSendersStopAndLoseNothing(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	for _, line := range []string{"via=receive,serve,poll,daemon", "engine=raw,roundtrip,replica-memory",
		"echo=true engine=stampede,roundtrip"} {
		for _, s := range ask(func(*Request) {}).expand("hosts=2 size=1350 rate=1e7 warmup=0s duration=50ms " + line) {
			b := newTestBench(goroutine(worker.Open))
			b.grace = 0
			if r := b.run(t.Context(), &site{}, &s); r.Wrong() != nil || !r.RateNotReached || r.PerHost[0].Sent >= 500_000 {
				t.Errorf("%s: %v: %+v", s.about(), r.Wrong(), r)
			}
		}
	}
}

func TestSmallReceiveBufferIsNamedOnlyIfSendersWaited(t *testing.T) {
	for _, c := range []struct {
		small bool
		wait  time.Duration
		want  bool
	}{{true, time.Second, true}, {true, 10 * time.Millisecond, false}, {false, time.Second, false}} {
		r := pacedResult(func(host int, o *worker.Outcome, _ *worker.Client) {
			o.State = &worker.State{SmallBuffer: c.small && host == 3}
			if host == 1 {
				o.State.WindowWait = c.wait
			}
		})
		wantShown(t, r, "sysctl -w net.core.rmem_max=8388608", c.want)
		wantShown(t, r, "on host 3", c.want)
	}
}

func TestFloodWithFewMessagesGetsAWarning(t *testing.T) {
	for _, c := range []struct {
		rate      float64
		delivered uint64 // from three senders
		warns     bool
	}{{0, 1, true}, {0, 29, true}, {0, 30, false}, {0, 0, false}, {2, 12, false}} {
		r := pacedResult(func(_ int, o *worker.Outcome, _ *worker.Client) { o.End.Delivered = c.delivered })
		r.Rate = c.rate
		r.RateNotReached = false
		r.OfferedPerS = 3 * c.rate
		wantShown(t, r, fmt.Sprintf("too few messages for an exact rate, only %d ", c.delivered), c.warns)
	}
}
