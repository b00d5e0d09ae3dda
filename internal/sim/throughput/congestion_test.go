package throughput

import (
	"slices"
	"testing"

	"stampede/internal/testkit/testenv"
)

// slow returns a flood on links of 100 Mbit/s, whose ports hold so many kB, beside the small messages of a quiet host.
func slow(hosts, senders, port int, c Conditions) Run {
	c.Quiet = true
	r := Run{
		Hosts: hosts, Senders: senders, Size: 1350, Link: 100e6, Port: port * 1000, Lone: true, Conditions: c,
		Warmup: 1300 * ms, Measure: 500 * ms, Jitter: ms / 5,
	}
	if c.SlowPort > 0 || c.Policer > 0 {
		r.Link *= 10
	}
	return r
}

// goodput returns the share of the slowest link that the payload has got. Headers leave 0.878.
func goodput(r Result) float64 {
	link := r.Link
	if limit := max(r.SlowPort, r.Policer); limit > 0 {
		link = limit
	}
	if r.Unicast {
		link *= float64(r.Senders) / float64(r.Hosts-1)
	}
	return r.Megabytes * 8e6 / link
}

func TestFloodsFillTheLinkAndNotItsQueues(t *testing.T) {
	testenv.NotShort(t)
	fast := func(hosts int, link float64, port int) Run {
		return Run{
			Hosts: hosts, Senders: hosts - 1, Size: 1350, Link: link, Port: port << 10, Quiet: true,
			Lone: link <= 1e9, Acquainted: true, Warmup: 100 * ms, Measure: 60 * ms,
		}
	}
	longer := func(r Run) Run { // the senders fall into patterns that last for a second, and whose medians differ by 3 ms
		r.Measure *= 6
		return r
	}
	slower := func(r Run, times int64) Run {
		r.Link, r.Warmup, r.Measure = r.Link/float64(times), r.Warmup*times/2, r.Measure*times/2
		return r
	}
	for _, c := range []struct {
		name             string
		run              Run
		goodput, dropped float64
		latency          int64
	}{
		{"one sender", slow(3, 1, 128, Conditions{}), 0.85, 0, 5 * ms},
		{"incast, deep ports", longer(slow(5, 4, 2000, Conditions{})), 0.85, 0, 5 * ms},
		{"incast, shallow ports", longer(slow(5, 4, 128, Conditions{})), 0.85, 0, 5 * ms},
		{"incast, tiny ports", slow(5, 4, 32, Conditions{}), 0.83, 0.01, 5 * ms},
		{"10 hosts", slow(10, 9, 128, Conditions{}), 0.8, 0.01, 15 * ms},
		{"slow port", slow(3, 1, 128, Conditions{SlowPort: 100e6}), 0.85, 0, 5 * ms},
		{"unicast to five", slow(6, 1, 128, Conditions{Unicast: true}), 0.85, 0, 15 * ms},
		{"policer", slow(3, 1, 128, Conditions{Unicast: true, Policer: 100e6}), 0.8, 0.05, ms},
		{"long path", slow(3, 1, 500, Conditions{Delay: 10 * ms}), 0.86, 0, 50 * ms},
		{"reordering", longer(slow(3, 1, 500, Conditions{Unicast: true, Delay: 2 * ms, Reorder: 2 * ms})), 0.78, 0, 15 * ms},
		{"10 Mbit/s", slower(slow(5, 4, 128, Conditions{}), 10), 0.78, 0, 70 * ms},
		{"8 hosts at 20 Mbit/s", slower(slow(8, 7, 128, Conditions{}), 5), 0.78, 0.01, 50 * ms},
		{"1 Gbit/s", fast(5, 1e9, 128), 0.82, 0.01, 2 * ms},
		{"10 Gbit/s", fast(8, 10e9, 512), 0.8, 0.01, ms},
		{"100 Gbit/s, where the CPUs are the limit", fast(3, 100e9, 2048), 0.1, 0, ms},
		{"16 hosts at 10 Gbit/s", fast(16, 10e9, 512), 0.7, 0.01, 2 * ms},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := do(t, c.run, RecordedCosts())
			t.Logf("goodput %.3f, dropped %.3f, latency %.2f ms, fairness %.2f", goodput(r), r.Dropped, float64(r.Latency)/ms, r.Fairness)
			if goodput(r) < c.goodput || r.Dropped > c.dropped || r.Latency == 0 || r.Latency > c.latency || r.Fairness < 0.5 {
				t.Errorf("want %v, %v, %d ms and 0.5", c.goodput, c.dropped, c.latency/ms)
			}
		})
	}
}

// The first burst overflows these paths, and how the repairs go depends on chance.
func TestFloodsRecoverFromTheirFirstBurst(t *testing.T) {
	testenv.NotShort(t)
	for _, run := range []Run{
		slow(3, 1, 128, Conditions{Unicast: true, Policer: 100e6}), slow(3, 1, 32, Conditions{SlowPort: 100e6}),
	} {
		for run.Seed = range uint64(16) {
			if r := do(t, run, RecordedCosts()); goodput(r) < 0.8 || r.Dropped > 0.02 {
				t.Errorf("%+v, seed %d: goodput %.2f, dropped %.2f", run.Conditions, run.Seed, goodput(r), r.Dropped)
			}
		}
	}
}

func TestShallowPortsKeepMostOfTheThroughput(t *testing.T) {
	testenv.NotShort(t)
	run := Run{Hosts: 8, Size: 1350, Link: 10e9, Acquainted: true, Seed: 1}
	endless := do(t, run, RecordedCosts())
	run.Port = 128 << 10
	var fairness [3]float64 // Chance decides which pattern the senders fall into, so the median counts.
	for i := range fairness {
		r := do(t, run, RecordedCosts())
		t.Logf("seed %d: %.0f of %.0f MB/s, dropped %.3f, fairness %.2f", run.Seed, r.Megabytes, endless.Megabytes, r.Dropped, r.Fairness)
		if r.Megabytes < 0.8*endless.Megabytes || r.Dropped > 0.01 {
			t.Error("want 0.8 of the rate, and at most 0.01 dropped")
		}
		fairness[i] = r.Fairness
		run.Seed++
	}
	slices.Sort(fairness[:])
	if fairness[1] < 0.7 {
		t.Error("want a median fairness of 0.7")
	}
}

func TestAFixedWindowFillsTheQueues(t *testing.T) {
	run := slow(3, 2, 2000, Conditions{})
	run.FixedWindow = true
	if r := do(t, run, RecordedCosts()); r.Latency < 50*ms {
		t.Errorf("latency %d ns, but the window takes 0.1 s", r.Latency)
	}
}

func TestAFloodSharesAPortWithTCP(t *testing.T) {
	testenv.NotShort(t)
	for _, port := range []int{128, 2000} {
		run := slow(3, 1, port, Conditions{Bulk: true})
		run.Measure = 8000 * ms
		for run.Seed = range uint64(4) {
			if r := do(t, run, RecordedCosts()); goodput(r) < 0.2 || r.BulkLink < 0.35 {
				t.Errorf("port of %d kB, seed %d: the flood gets %.2f of the link, and TCP %.2f", port, run.Seed, goodput(r), r.BulkLink)
			}
		}
	}
}

func TestReorderingOnALongPathCausesFewRepairs(t *testing.T) {
	r := do(t, slow(3, 1, 500, Conditions{Unicast: true, Delay: 8 * ms, Reorder: 4 * ms}), RecordedCosts())
	if float64(r.Repairs) > 0.05*r.Delivered*float64(r.Measure)/1e9 || goodput(r) < 0.8 {
		t.Errorf("%d repairs for %.0f messages, goodput %.2f", r.Repairs, r.Delivered, goodput(r))
	}
}

func TestBusyCPUsAndRandomLossAreNotCongestion(t *testing.T) {
	testenv.NotShort(t)
	lab := func(loss float64) Run {
		r := Run{Hosts: 3, Size: 1350, Shared: 2, Slowdown: 5, Loss: loss, Warmup: 300 * ms, Measure: 300 * ms}
		if loss > 0.01 {
			r.Measure *= 3 // rare long repairs scatter shorter runs by a tenth
		}
		return r
	}
	for _, run := range []Run{lab(0), lab(0.01), lab(0.05), slow(3, 1, 128, Conditions{Loss: 0.05})} {
		controlled := do(t, run, RecordedCosts())
		run.FixedWindow = true
		if fixed := do(t, run, RecordedCosts()); controlled.Delivered < (0.97-2*run.Loss)*fixed.Delivered {
			t.Errorf("loss %v, link %v: %.0f messages/s, and %.0f with a fixed window", run.Loss, run.Link, controlled.Delivered, fixed.Delivered)
		}
	}
}
