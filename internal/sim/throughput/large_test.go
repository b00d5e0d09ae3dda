package throughput

import (
	"flag"
	"strconv"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestFloodsOfLargeClusters(t *testing.T) {
	testenv.Long(t)
	flood := func(hosts int) Result {
		return do(t, Run{Hosts: hosts, Size: 1350, Link: 10e9, Seed: 1, Acquainted: true, Warmup: 15 * ms, Measure: 25 * ms}, RecordedCosts())
	}
	small := flood(8)
	for _, hosts := range []int{64, 128} {
		r := flood(hosts)
		t.Logf("%d hosts: %.0f MB/s, %.0f acknowledgements/s at the sequencer", hosts, r.Megabytes, r.AcksMost)
		if r.Megabytes < 0.6*small.Megabytes || r.AcksMost > 130_000 || r.Repairs > 0 {
			t.Errorf("8 hosts deliver %.0f MB/s, and %d: %+v", small.Megabytes, hosts, r)
		}
	}
}

// Without a pace, each host would acknowledge each of 8,000 messages/s.
func TestSafeMessagesDoNotOverloadTheSequencer(t *testing.T) {
	r := do(t, Run{Hosts: 32, Senders: 4, Size: 200, Rate: 2000, Safe: true, Link: 10e9, Acquainted: true, Warmup: 10 * ms, Measure: 20 * ms}, RecordedCosts())
	if r.AcksMost > 130_000 || r.Delivered < 7000 || r.Latency > ms {
		t.Errorf("%+v", r)
	}
}

// The window is six times what a port of the switch holds.
func TestAFloodPassesASmallSwitch(t *testing.T) {
	testenv.OnRequest(t)
	r := short(12, 12, 1350)
	r.Port, r.Warmup, r.Measure = 256<<10, 10*ms, 30*ms
	if res := do(t, r, RecordedCosts()); res.Repairs == 0 || res.Megabytes < 200 {
		t.Errorf("%+v", res)
	}
}

func TestIdleTrafficOfALargeCluster(t *testing.T) {
	testenv.Long(t)
	r := do(t, Run{Hosts: 128, Idle: true, Link: 10e9, Jitter: 3 * ms, Acquainted: true}, RecordedCosts())
	if t.Logf("%.0f datagrams and %.0f bytes a second", r.Received, r.ReceivedBytes); r.ReceivedBytes > 600_000 {
		t.Error("more than 0.6 MB/s")
	}
}

// A second link at most doubles the traffic of an idle cluster.
func TestIdleTrafficWithTwoLinks(t *testing.T) {
	// The measured times contain a padded Hello of each host.
	for hosts, measure := range map[int]int64{8: 1280 * ms, 64: 10240 * ms} {
		t.Run(strconv.Itoa(hosts), func(t *testing.T) {
			if hosts > 8 {
				testenv.Long(t)
			}
			r := Run{Hosts: hosts, Idle: true, Link: 10e9, Jitter: ms, Acquainted: true, Warmup: 3000 * ms, Measure: measure}
			one := do(t, r, RecordedCosts())
			r.Links = 2
			two := do(t, r, RecordedCosts())
			t.Logf("a host receives %.0f instead of %.0f datagrams a second, and %.0f instead of %.0f bytes. It needs %.2f instead of %.2f %% of a core",
				two.Received, one.Received, two.ReceivedBytes, one.ReceivedBytes, 100*two.CPU, 100*one.CPU)
			if two.Received > 2.02*one.Received || two.ReceivedBytes > 2.02*one.ReceivedBytes { // 1 % is for the ends of the measured time
				t.Error("that is more than twice as much")
			}
		})
	}
}

func TestASecondLinkDoesNotSlowAFlood(t *testing.T) {
	r := short(4, 4, 1350)
	one := do(t, r, RecordedCosts())
	r.Links = 2
	if two := do(t, r, RecordedCosts()); two.Delivered < 0.97*one.Delivered || two.Repairs > 0 {
		t.Errorf("one link: %+v\ntwo links: %+v", one, two)
	}
}

// crash checks how long the start and a crash of the sequencer take, in computed time.
func crash(t *testing.T, r Run, start, gap int64) {
	r.Crash, r.Jitter = true, 200_000
	res := do(t, r, RecordedCosts())
	t.Logf("start %+v, crash %+v", res.Start, *res.AfterCrash)
	if res.Start.Nanos > start || res.AfterCrash.Nanos > gap || res.Start.FailedAttempts+res.AfterCrash.FailedAttempts > 0 {
		t.Errorf("want %d ms for the start, %d ms for the crash, and no failed attempt", start/ms, gap/ms)
	}
}

func TestCrashOf64HostsOnTwoSlowCores(t *testing.T) {
	testenv.Long(t)
	// Until each member has echoed, Gather waits for round trips as long as those of the slow start.
	crash(t, Run{Hosts: 64, Shared: 2, Slowdown: 3, Senders: 2, Size: 200, Rate: 20, Warmup: 2000 * ms}, 1000*ms, 500*ms)
}

func TestCrashOf128Hosts(t *testing.T) {
	testenv.Long(t)
	crash(t, Run{Hosts: 128, Link: 10e9, Senders: 2, Size: 200, Rate: 20}, 1000*ms, 350*ms)
}

var huge = flag.Bool("huge", false, "run the test with 500 hosts, which takes minutes")

func TestCrashOf500Hosts(t *testing.T) {
	if !*huge {
		t.Skip("takes minutes: run it with -huge")
	}
	crash(t, Run{Hosts: 500, Link: 10e9, Senders: 2, Size: 200, Rate: 20, Acquainted: true}, 1000*ms, 1000*ms)
}
