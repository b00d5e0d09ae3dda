package throughput

import (
	"context"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"

	"stampede/internal/sim/netmodel"
)

// short is a run that takes little time to compute.
func short(hosts, senders, size int) Run {
	return Run{
		Hosts: hosts, Senders: senders, Size: size, Link: 10e9, Seed: 3,
		Warmup: 2 * ms, Measure: 5 * ms,
	}
}

func do(t *testing.T, r Run, c Costs) Result {
	t.Helper()
	res, err := Compute(t.Context(), r, &c)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func TestTheSameRunIsTheSame(t *testing.T) {
	r := short(4, 3, 1350)
	first, second := do(t, r, RecordedCosts()), do(t, r, RecordedCosts())
	if !reflect.DeepEqual(first, second) {
		t.Errorf("%+v\n%+v", first, second)
	}
	r.Seed++
	if other := do(t, r, RecordedCosts()); reflect.DeepEqual(first.Result(), other.Result()) {
		t.Error("another seed made no difference")
	}
}

// Result is without what was asked for.
func (r Result) Result() Result { r.Run = Run{}; return r }

func TestSizesAndNumbersOfHosts(t *testing.T) {
	for _, c := range []struct{ hosts, size int }{
		{1, 64}, {2, 1350}, {2, 8000}, {9, 64}, {9, 100_000}, // above 8 acknowledgements go to the sequencer alone
	} {
		res := do(t, short(c.hosts, min(c.hosts, 3), c.size), RecordedCosts())
		if res.Delivered <= 0 || res.CPUMost > 1.1 || res.Overruns != 0 || res.Repairs != 0 {
			t.Errorf("%d hosts, %d bytes: %+v", c.hosts, c.size, res)
		}
		sum := 0.0
		for _, share := range res.Shares {
			sum += share
		}
		if math.Abs(sum-1) > 1e-9 {
			t.Errorf("%d hosts, %d bytes: the steps' shares are %v", c.hosts, c.size, sum)
		}
	}
}

func TestASlowLinkIsTheLimit(t *testing.T) {
	r := short(3, 1, 1350)
	r.Link, r.Measure, r.Warmup = 100e6, 200*ms, 400*ms
	res := do(t, r, RecordedCosts())
	most := r.Link / 8 / (1472 + netmodel.Overhead) // full datagrams a second
	if res.Limit != "link" || res.Delivered > most*1.01 || res.Delivered < most*0.9 {
		t.Errorf("%v messages/s over a link for %v: %+v", res.Delivered, most, res)
	}
}

func TestASlowProcessorIsTheLimit(t *testing.T) {
	r := short(3, 3, 1350)
	r.Measure = 50 * ms
	fast := do(t, r, RecordedCosts())
	r.Slowdown = 10
	res := do(t, r, RecordedCosts())
	if res.Limit != "processor" || res.Delivered > fast.Delivered/3 {
		t.Errorf("ten times the costs: %+v", res)
	}
}

// What hosts do together takes no longer than the cores that they share have.
func TestSharedCores(t *testing.T) {
	r := short(4, 4, 1350)
	r.Link, r.Shared = 0, 2
	res := do(t, r, RecordedCosts())
	if all := res.CPU * 4; all > 2.2 || all < 1.5 {
		t.Errorf("%v cores are busy of two", all)
	}
}

// A socket buffer that is too small drops, and counts; the protocol mends it.
func TestOverrunsAreCountedAndMended(t *testing.T) {
	r := short(3, 3, 1350)
	r.Buffer, r.Measure = 4096, 30*ms
	if res := do(t, r, RecordedCosts()); res.Overruns == 0 || res.Repairs == 0 {
		t.Errorf("a buffer of %d bytes: %d overruns, %d repairs", r.Buffer, res.Overruns, res.Repairs)
	}
}

func TestWithoutTrainsEveryDatagramIsOne(t *testing.T) {
	r := short(2, 2, 1350)
	r.Lone = true
	with, without := do(t, short(2, 2, 1350), RecordedCosts()), do(t, r, RecordedCosts())
	if without.Train != 1 || with.Train < 2 || without.Delivered >= with.Delivered {
		t.Errorf("with trains %+v\nwithout %+v", with, without)
	}
}

func TestARateIsKept(t *testing.T) {
	r := Run{Hosts: 3, Senders: 2, Size: 200, Rate: 1000, Link: 10e9}
	agreed := do(t, r, RecordedCosts())
	r.Safe = true
	safe := do(t, r, RecordedCosts())
	if agreed.Delivered != 2000 || agreed.Limit != "rate" || agreed.Latency <= 0 || safe.Latency <= agreed.Latency {
		t.Errorf("AGREED %+v\nSAFE %+v", agreed, safe)
	}
}

func TestTheOthersGoOnAfterACrash(t *testing.T) {
	flood := short(4, 4, 1350)
	for _, r := range []Run{flood, {Hosts: 4, Idle: true, Jitter: ms}, {Hosts: 4, Size: 64, Rate: 100, Shared: 1}} {
		r.Crash = true
		c := do(t, r, RecordedCosts()).AfterCrash
		if timeout := r.failureTimeout(); c.Nanos < timeout-20*ms || c.Nanos > timeout+100*ms || c.FailedAttempts != 0 || c.Received == 0 {
			t.Errorf("%+v: %+v", r, c)
		}
	}
}

func TestAcquaintedHostsStartWithFewerDatagrams(t *testing.T) {
	r := Run{Hosts: 12, Idle: true, Warmup: 1, Measure: 1}
	strangers := do(t, r, RecordedCosts()).Start
	r.Acquainted = true
	if known := do(t, r, RecordedCosts()).Start; known.Received >= strangers.Received {
		t.Errorf("strangers %+v, acquainted %+v", strangers, known)
	}
}

// A timed protocol takes time, even if its steps cost nothing.
func TestTimed(t *testing.T) {
	free := Costs{}
	r := Run{Hosts: 3, Idle: true}
	priced := do(t, r, free)
	r.Timed = true
	if timed := do(t, r, free); timed.CPU < 10*priced.CPU {
		t.Errorf("share of a core: %v, timed %v", priced.CPU, timed.CPU)
	}
}

func TestImpossibleRuns(t *testing.T) {
	c := RecordedCosts()
	for want, r := range map[string]Run{
		"hosts 0":          {Size: 64},
		"hosts 513":        {Hosts: 513, Size: 64},
		"rate of NaN":      {Hosts: 3, Size: 64, Rate: math.NaN()},
		"slowdown -1":      {Hosts: 3, Size: 64, Slowdown: -1},
		"jitter -1ns":      {Hosts: 3, Size: 64, Jitter: -1},
		"at least 2 hosts": {Hosts: 1, Size: 64, Crash: true},
		"size 0":           {Hosts: 1},
		"senders 4 of":     {Hosts: 3, Senders: 4, Size: 64},
		"senders -1 of":    {Hosts: 3, Senders: -1, Size: 64},
		"mtu 575":          {Hosts: 3, Size: 64, MTU: 575},
		"link of 5":        {Hosts: 3, Size: 64, Link: 5},
		"share cores":      {Hosts: 3, Size: 64, Link: 1e9, Shared: 2},
		"warm-up of":       {Hosts: 3, Size: 64, Measure: -1},
	} {
		if _, err := Compute(t.Context(), r, &c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: error %v, want %q", r, err, want)
		}
	}
}

func TestARunCanBeEnded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := RecordedCosts()
	if _, err := Compute(ctx, short(3, 3, 64), &c); err != context.Canceled {
		t.Error(err)
	}
}

func TestCostsComeBack(t *testing.T) {
	c := RecordedCosts()
	text, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := ParseCosts(text); err != nil || again != c {
		t.Errorf("%v: %+v became %+v", err, c, again)
	}
	for want, change := range map[string][2]string{
		`"wake" is missing`:        {`"wake"`, `"woke"`},
		`no step is called "more"`: {`"steps":{`, `"steps":{"more":{},`},
		"takes -1 ns":              {`"wake":{"each_ns":`, `"wake":{"each_ns":-1,"x":`},
		"invalid character":        {"{", "["},
	} {
		if _, err := ParseCosts([]byte(strings.Replace(string(text), change[0], change[1], 1))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
