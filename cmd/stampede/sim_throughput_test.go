package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/sim/throughput"
	"stampede/internal/testkit/testenv"
)

func TestThroughputIsComputed(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	o := run(t, "sim", "--throughput", "--hosts", "1,4", "--senders", "3,all", "--size", "1350", "--link", "25G", "--json")
	var got struct {
		Costs throughput.Costs
		Runs  []throughput.Result
	}
	if err := json.Unmarshal([]byte(o.stdout), &got); err != nil || o.status != 0 {
		t.Fatalf("%v: %+v", err, o)
	}
	var list []int
	for _, r := range got.Runs {
		list = append(list, r.Hosts*10+r.Senders)
		if r.Delivered <= 0 || r.Link != 25e9 {
			t.Errorf("%+v", r)
		}
	}
	if len(list) != 3 || list[0] != 43 || list[1] != 11 || list[2] != 44 { // one host has all of its senders
		t.Errorf("hosts and senders: %v", list)
	}
}

func TestThroughputWithCostsOfAFile(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "costs.json")
	text, err := json.Marshal(throughput.RecordedCosts())
	if err != nil {
		t.Fatal(err)
	}
	text = []byte(strings.Replace(string(text), `"machine":"`, `"machine":"another, `, 1))
	if err := os.WriteFile(path, text, 0o666); err != nil {
		t.Fatal(err)
	}
	o := run(t, "sim", "--throughput", "--hosts=2", "--senders=all", "--size=8000", "--shared-cores=2", "--costs="+path)
	if o.status != 0 || !strings.Contains(o.stdout, ", another, ") || strings.Count(o.stdout, "\n") != 3 {
		t.Errorf("%+v", o)
	}
	if o := run(t, "sim", "--throughput", "--costs="+path+"x"); o.status != 1 || !strings.Contains(o.stderr, "no such file") {
		t.Errorf("%+v", o)
	}
}

func TestThroughputOfAnIdleClusterWithACrash(t *testing.T) {
	t.Parallel()
	o := run(t, "sim", "--throughput", "--hosts=3", "--rate=0", "--crash", "--json")
	var got struct{ Runs []throughput.Result }
	if err := json.Unmarshal([]byte(o.stdout), &got); err != nil || len(got.Runs) != 1 {
		t.Fatalf("%v: %+v", err, o)
	}
	if r := got.Runs[0]; r.Delivered != 0 || r.ReceivedBytes == 0 || r.AfterCrash == nil {
		t.Errorf("%+v", r)
	}
}

func TestThroughputWithSmallPortsReportsDrops(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	o := run(t, "sim", "--throughput", "--hosts=4", "--senders=all", "--size=1350", "--link=1G", "--port-buffer=32", "--json")
	var got struct{ Runs []throughput.Result }
	if err := json.Unmarshal([]byte(o.stdout), &got); err != nil || len(got.Runs) != 1 {
		t.Fatalf("%v: %+v", err, o)
	}
	if r := got.Runs[0]; r.Port != 32_000 || r.Dropped == 0 {
		t.Errorf("%+v", r)
	}
}

func TestThroughputRefuses(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	wantRefused(t, "sim", wrongUsage, map[string]string{
		"--size=64":                                "--size needs --throughput",
		"--calibrate":                              "--calibrate needs --throughput",
		"--hosts=3,4":                              "takes several numbers only with --throughput",
		"--throughput --seeds=3":                   "--seeds cannot be used with --throughput",
		"--throughput --replicas":                  "--replicas cannot be used with --throughput",
		"--throughput --port-buffer=-1":            "not within 0 to",
		"--throughput --port-buffer=9 --link=none": "needs a --link",
		"--throughput x.sim":                       "takes no files",
		"--throughput --calibrate --hosts=3":       "--hosts cannot be used with --calibrate",
		"--throughput --link=10G --shared-cores=2": "the bridge of a lab has no rate",
		"--throughput --link=fast":                 "neither a rate",
		"--throughput --link=0":                    "neither a rate",
		"--throughput --link=1":                    "not within 1 Mbit/s",
		"--throughput --senders=some":              "neither a positive number",
		"--throughput --senders=0":                 "neither a positive number",
		"--throughput --hosts=2 --senders=3":       "senders 3 of 2 hosts",
		"--throughput --hosts=0":                   "hosts 0",
		"--throughput --hosts=513":                 "hosts 513",
		"--throughput --rate=-1":                   "rate of -1",
		"--throughput --hosts=1 --crash":           "needs at least 2 hosts",
		"--crash":                                  "--crash needs --throughput",
		"--throughput --shared-cores=-1":           "is negative",
		"--throughput --mtu=100":                   "mtu 100",
	})
}
