package throughput

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

var update = flag.Bool("update", false, "write testdata/small.txt")

// What is done for large configurations must not change small ones. If a change of the protocol is
// meant to, compare the figures and run this test with -update.
func TestResultsOfSmallClustersStay(t *testing.T) {
	testenv.NotShort(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("other processors round the costs differently")
	}
	var got strings.Builder
	for hosts := 1; hosts <= 8; hosts++ {
		for _, l := range []struct {
			name string
			run  Run
		}{
			{"all send 1350 B", short(hosts, hosts, 1350)},
			{"one sends 8000 B", short(hosts, 1, 8000)},
			{"idle", Run{Hosts: hosts, Link: 10e9, Idle: true}},
			{"SAFE at a rate", Run{Hosts: hosts, Link: 10e9, Size: 200, Rate: 500, Safe: true, Warmup: 10 * ms, Measure: 50 * ms}},
		} {
			r := do(t, l.run, RecordedCosts())
			fmt.Fprintf(&got, "%d hosts, %s: delivered %v, sent %v, received %v, acks %v, train %v, CPU %v, link %v, repairs %v\n",
				hosts, l.name, r.Delivered, r.Sent, r.Received, r.AckShare, r.Train, r.CPU, r.LinkMost, r.Repairs)
		}
	}
	const path = "testdata/small.txt"
	if *update {
		if err := os.WriteFile(path, []byte(got.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	gotLines, wantLines := strings.Split(got.String(), "\n"), strings.Split(string(text), "\n")
	if len(gotLines) != len(wantLines) {
		t.Fatalf("%d lines, but %s has %d", len(gotLines), path, len(wantLines))
	}
	for i, want := range wantLines {
		if gotLines[i] != want {
			t.Errorf("got  %s\nwant %s", gotLines[i], want)
		}
	}
}
