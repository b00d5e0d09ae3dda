package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestBenchOnLimitedLinks(t *testing.T) {
	testenv.Real(t)
	testenv.Long(t)
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "tc")
	const arg = "--lab --link-rate 100 --slow-port 30 --port-buffer 64 --bulk-tcp 1 --size 1350 --senders 1 " +
		"--engine stampede,raw --duration 1s"
	all := results(t, brief(strings.Fields(arg)...)...)
	for _, r := range all {
		if k := r.Link; k.SharePercent <= 0 || k.SharePercent > 200 { // without the slow port it is near 300
			t.Errorf("%s: %+v", r.Engine, k)
		}
	}
	if own, raw := all[0], all[1]; own.ProbeUS.Count != 100 || raw.ProbeUDPUS == nil || raw.Link.Dropped == 0 ||
		own.Link.TCPPercent+raw.Link.TCPPercent == 0 {
		t.Errorf("%+v, %+v; %+v, %+v", own.ProbeUS, own.Link, raw.ProbeUDPUS, raw.Link)
	}
}

func TestBenchInCStopsAtAnOverload(t *testing.T) {
	testenv.Real(t)
	testenv.Long(t)
	testenv.NeedLinux(t)
	compileQuickly(t)
	r := resultsOf(t, run(t, brief("--via", "libevs", "--hosts", "1", "--size", "60000", "--rate", "1e7")...))[0]
	if !r.RateNotReached || r.PerHost[0].Sent >= 1e6 {
		t.Errorf("%+v", r)
	}
}

func TestBenchFailsForARegression(t *testing.T) {
	testenv.Real(t)
	arg := brief("--size", "64", "--hosts", "1")
	earlier, path := results(t, arg...), filepath.Join(t.TempDir(), "earlier.json")
	for rate, status := range map[float64]int{1: 0, 1e12: failed} {
		earlier[0].DeliveredPerS = rate
		text, err := json.Marshal(earlier)
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(path, text, 0o666))
		if o := run(t, append(arg, "--against", path, "--json", path)...); o.status != status {
			t.Errorf("against %g messages/s: %+v", rate, o)
		}
	}
}

func TestBenchRefusesImpossibleSweepsGatesAndLimits(t *testing.T) {
	wantRefused(t, "bench", wrongUsage, map[string]string{
		"--rate 1,000":                               "write thousands without one",
		"--rate 100 --size 8,1k":                     "size 8 is too small",
		"--p99 1ms":                                  "p99 without --rate",
		"--rate 100 --p99.9 0s":                      "p99.9 0s is not positive",
		"--rate 100 --size 200:90,8k":                "is not a size with a whole weight",
		"--size 64 --engine raw --seal on":           "only Stampede and Corosync knet are encrypted",
		"--size 64 --check off --seal on":            "encrypted datagrams have no CRC",
		"--from old.json":                            "nothing would be written",
		"--from old.json --report old.html --rate 5": "rate with --from",
		"--suite load --rate 0":                      "rate 0 with suite load",
		"--tolerance 5":                              "tolerance without --against",
		"--against bench.go":                         "not the --json of stampede bench",
		"--link-rate 100":                            "needs --lab",
		"--bulk-tcp 1":                               "need --link-rate",
		"--lab --link-rate 10 --slow-port 20":        "slow-port 20",
	})
}
