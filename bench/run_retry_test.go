package bench

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// A crash that causes two changes is not tried again. Its order is checked, and its gap counts.
func TestFailoverWithTwoChangesIsKept(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for name, missed := range map[string]bool{"right": false, "a survivor misses a message": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := short()
			s.Kill, s.Rate, s.Duration = "sequencer", 200, minAfterKill
			h := newHub(s.Hosts)
			h.wrong = func(host, _ int, e evs.Event) []evs.Event {
				switch {
				case e.Sender == 2 && e.Number == 10:
					return []evs.Event{{Kind: evs.Regular}, {Kind: evs.Regular}, e}
				case missed && host == 3 && e.Sender == 1 && e.Number == 1:
					return nil
				}
				return []evs.Event{e}
			}
			r := runOnce(t, &s, h.start)
			if (r.Wrong() != nil) != missed || r.Tries != 0 || r.Changes != 2 || r.GapMS == 0 {
				t.Errorf("%v at try %d, %d changes, a gap of %g ms", r.Wrong(), r.Tries, r.Changes, r.GapMS)
			}
		})
	}
}

func TestReasonToRepeat(t *testing.T) {
	died := errors.New("host 1 died")
	kill := func(s *Scenario) { s.Kill = "sequencer" }
	corosync := func(s *Scenario) { s.Engine = "corosync-udp" }
	for _, c := range []struct {
		name   string
		change func(*Scenario)
		r      Result
		err    error
		reason string // a part of it; "" = not repeated
	}{
		{"all is well", nil, Result{OrderOK: true, DeliveredPerS: 1}, nil, ""},
		{"a host died", nil, Result{}, died, ""},
		{"an address was taken", nil, Result{}, fmt.Errorf("host 1: %w", errAddressTaken), "could not start"},
		{"messages were lost", nil, Result{OrderOK: true, Lost: 1, Changes: 1}, nil, ""},
		{"nothing came in the measured time", nil, Result{OrderOK: true}, nil, ""},
		{"nothing came from a peer", corosync, Result{OrderOK: true}, nil, "the order was right"},
		{"nothing came, and CPU time lacked", corosync, Result{OrderOK: true, LackedCPU: "lacked"}, nil, "lacked"},
		{"nothing came in time, and the order was wrong", corosync, Result{}, nil, ""},
		{"nothing was timed", func(s *Scenario) { corosync(s); s.Rate = 100 }, Result{OrderOK: true, DeliveredPerS: 1}, nil, "or timed"},
		{"a failover took all the time", kill, Result{OrderOK: true, Changes: 1}, nil, ""},
		{"a host of a peer died", corosync, Result{}, died, "host 1 died"},
		{"hosts of a peer took each other for dead", corosync, Result{OrderOK: true, Lost: 1, Changes: 1}, nil, "1 deliveries lost"},
		{"the same in a failover", func(s *Scenario) { kill(s); corosync(s) }, Result{OrderOK: true, Lost: 1, Changes: 2}, nil, ""},
		{"messages of a peer were lost", corosync, Result{OrderOK: true, Lost: 1, DeliveredPerS: 1}, nil, ""},
	} {
		if c.r.asked = short(); c.change != nil {
			c.change(&c.r.asked)
		}
		if got := reasonToRepeat(&c.r, c.err); !strings.Contains(got, c.reason) || (got == "") != (c.reason == "") {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}

func TestNewKeyMustNotChangeTheConfiguration(t *testing.T) {
	s := Default()
	s.Seal, s.NewKey = "on", "on"
	r := resultOf(s, 1, 1)
	if r.Changes = 1; r.Wrong() == nil || reasonToRepeat(&r, nil) != "" {
		t.Errorf("wrong: %v; repeated: %q", r.Wrong(), reasonToRepeat(&r, nil))
	}
}

// Every output says what was repeated and why, what lacked CPU time, and how many changes each crash caused.
func TestEveryOutputHasTheNotes(t *testing.T) {
	var results []Result
	for i, gap := range []float64{300, 400, 900} {
		s := Default()
		s.Kill, s.Repetition = "sequencer", i+1
		r := resultOf(s.named(), 1000, 10)
		r.GapMS, r.Changes, r.PerHost = gap, 1, []HostResult{{Delivered: 1}}
		results = append(results, r)
	}
	results[0].Tries, results[0].Repeated, results[0].missing = 2, []string{"port-taken"}, []string{"etcd-left-out"}
	results[1].LackedCPU, results[1].SocketFallback = "others-ran", "no-rights"
	results[1].noEffectIf(true, "socket", "no-rights")
	results[2].Changes, results[2].Lost = 7, 5
	results[2].withhold()
	table := func(wide bool) func(io.Writer, []Result) error {
		return func(w io.Writer, results []Result) error {
			rows := newRunTable(w, []Scenario{results[0].asked}, wide)
			for i := range results {
				rows.row(&results[i])
			}
			writeSummary(w, results, wide)
			writeCaveats(w, results)
			return nil
		}
	}
	for name, c := range map[string]struct {
		write func(io.Writer, []Result) error
		want  []string
	}{
		"table":     {table(false), []string{"crash: 7", "1 in 2 of 3 runs, 7 in 1 of 3 runs", "900 ms", "400 ms    2/3"}},
		"wide":      {table(true), []string{"crash: 7", "1 in 2 of 3 runs, 7 in 1 of 3 runs", "400.0     900.0"}},
		"JSON":      {writeJSON, []string{`"configuration_changes": 7`, `"gap_ms": 900`}},
		"CSV":       {writeCSV, []string{",900,", `",7,1,,`}},
		"benchstat": {writeBenchstat, []string{"9e+08 gap-ns 7 changes", "5 deliveries lost", "etcd-left-out"}},
		"HTML":      {writeReport, []string{"7 in 1 of 3 runs", "900.0", "etcd-left-out"}},
	} {
		var b bytes.Buffer
		if err := c.write(&b, results); err != nil {
			t.Fatal(err)
		}
		for _, want := range append(c.want, "port-taken", "others-ran", "no-rights") {
			if !strings.Contains(b.String(), want) {
				t.Errorf("%s lacks %q:\n%.2000s", name, want, &b)
			}
		}
	}
}

func TestShortageNeedsEvidence(t *testing.T) {
	for _, c := range []struct {
		name string
		m    machineTime
		own  int64
		wait float64
		want string
	}{
		{"three hosts flood two cores", machineTime{busy: 100, softirq: 10, total: 100}, 88, 35, ""},
		{"others use CPUs that the hosts do not need", machineTime{busy: 60, total: 100}, 10, 1, ""},
		{"nothing is known of the machine", machineTime{}, 10, 90, ""},
		{"others take the CPUs", machineTime{busy: 100, total: 100}, 20, 85, "other programs used 80 %"},
		{"the hypervisor takes them", machineTime{busy: 70, stolen: 30, total: 100}, 70, 0, "hypervisor withheld 30 %"},
		{"a quota holds the hosts back", machineTime{busy: 10, total: 100}, 10, 90, "CPUs were idle"},
	} {
		if got := c.m.shortage(c.own, c.wait, false); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q", c.name, got)
		}
	}
	if got := (machineTime{busy: 30, total: 100}).shortage(30, 40, true); got != "" {
		t.Errorf("three hosts wake each other on two cores: %q", got)
	}
}

// The CPU time of a killed host is not that of another program.
func TestKilledHostIsNoOtherProgram(t *testing.T) {
	s := Default()
	s.Kill = "sequencer"
	for busy, lacked := range map[int64]bool{90: false, 120: true} {
		r := newResult(&s, Environment{})
		r.PerHost = make([]HostResult, 2)
		if r.addShortage(&totals{cpu: 60, cpuWait: 30, measured: 100}, machineTime{busy: busy, total: 120}); (r.LackedCPU != "") != lacked {
			t.Errorf("busy for %d: %q", busy, r.LackedCPU)
		}
	}
}
