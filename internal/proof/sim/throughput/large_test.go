package throughput

import (
	"testing"

	"stampede/internal/proof/testenv"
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
	r := short(12, 12, 1350)
	r.Port, r.Warmup, r.Measure = 256<<10, 10*ms, 30*ms
	if res := do(t, r, RecordedCosts()); res.Repairs == 0 || res.Megabytes < 200 {
		t.Errorf("%+v", res)
	}
}
