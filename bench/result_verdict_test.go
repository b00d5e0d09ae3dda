package bench

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/diagnose/fabric"
	"stampede/internal/testkit/testenv"
)

// wantVerdict checks the verdict of a run, also after it has been saved.
func wantVerdict(t *testing.T, r Result, want runVerdict) {
	t.Helper()
	all := []Result{r}
	for _, write := range []func(io.Writer, []Result) error{writeJSON, writeCSV} {
		var file bytes.Buffer
		testenv.Must(t, write(&file, all[:1]))
		read, err := parseResults(file.Bytes())
		testenv.Must(t, err)
		all = append(all, read...)
	}
	for i, form := range []string{"memory", "JSON", "CSV"} {
		if got := all[i].verdict(); got != want {
			t.Errorf("in %s, the verdict is %s, want %s: %v", form, got, want, all[i].Wrong())
		}
	}
}

func TestPlainUDPIsNeverWrong(t *testing.T) {
	for engine, want := range map[string]runVerdict{"raw": runFailed, "roundtrip": runFailed, "stampede": runWrong} {
		r := Result{Scenario: Default(), Lost: 1, OrderFault: "host 2: 1 damaged messages"}
		r.Engine = engine
		wantVerdict(t, r, want)
	}
}

func TestPartitionExplainsOnlyDifferencesBetweenItsSides(t *testing.T) {
	const sent = 10
	digest := func(chain uint64, counts ...uint64) worker.Digest {
		d := worker.Digest{Chain: chain}
		for _, n := range counts {
			d.Senders = append(d.Senders, worker.Seen{Distinct: n, Last: n})
		}
		return d
	}
	cutOff, survivor, whole := digest(1, sent, 4, 4), digest(2, 5, sent, sent), digest(2, sent, sent, sent)
	disordered := cutOff
	disordered.Disordered = 1
	for name, c := range map[string]struct {
		engine  string
		digests [3]worker.Digest
		want    runVerdict
	}{
		"survivors agree":           {"stampede", [...]worker.Digest{cutOff, survivor, survivor}, runFailed},
		"a survivor swaps":          {"stampede", [...]worker.Digest{cutOff, survivor, digest(3, 5, sent, sent)}, runWrong},
		"a survivor loses":          {"stampede", [...]worker.Digest{cutOff, survivor, digest(2, 4, sent, sent)}, runWrong},
		"both survivors lose":       {"stampede", [...]worker.Digest{cutOff, digest(2, 5, 9, sent), digest(2, 5, 9, sent)}, runWrong},
		"the lone host swaps":       {"stampede", [...]worker.Digest{disordered, survivor, survivor}, runWrong},
		"a swap without any loss":   {"stampede", [...]worker.Digest{digest(1, sent, sent, sent), whole, whole}, runWrong},
		"the lone replica stops":    {"replica", [...]worker.Digest{digest(1, 4, 4, 4), survivor, survivor}, runFailed},
		"surviving replicas differ": {"replica", [...]worker.Digest{cutOff, survivor, digest(3, 5, sent, sent)}, runWrong},
	} {
		t.Run(name, func(t *testing.T) {
			s := Default()
			s.Engine = c.engine
			var outcomes [][]*worker.Outcome
			for _, d := range c.digests {
				outcomes = append(outcomes, []*worker.Outcome{{Clients: []worker.Client{{Order: d, Sent: sent}}}})
			}
			r := newResult(&s, Environment{})
			r.add(outcomes, machineTime{})
			wantVerdict(t, r, runWrong)
			r.addPartition(&fabric.Partition{Groups: [][]int{{0}, {1, 2}}, Description: "node1 has no link"})
			wantVerdict(t, r, c.want)
			if r.partitioned == nil || strings.Contains(r.Error, "node1") != (c.want == runFailed) {
				t.Errorf("the run has the error %q, and the bench %v", r.Error, r.partitioned)
			}
		})
	}
}
