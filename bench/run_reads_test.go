package bench

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"stampede/bench/internal/worker"
	"stampede/internal/testkit/testenv"
)

// halfReads returns a short run of a service in which every second call is a read, changed by a line of settings.
func halfReads(t *testing.T, line string) Scenario {
	s := short()
	for _, a := range parseLine("engine=replica-memory hosts=3 senders=1 reads=50 "+line, s.Hosts) {
		testenv.Must(t, s.set(a.flag, a.values[0]))
	}
	return s
}

func TestReadsAreMixedWithCommands(t *testing.T) {
	for _, line := range []string{"rate=200", "engine=replica senders=3 clients=4 rate=200", "in-flight=4"} {
		t.Run(line, func(t *testing.T) {
			s := halfReads(t, line)
			testenv.Must(t, s.validate())
			r := runOnce(t, &s, goroutine(worker.Open))
			testenv.Must(t, r.Wrong())
			if text := describeCheck([]Result{r}); strings.Contains(text, "No read") != s.hasGateway() {
				t.Errorf("only an outside client can notice a stale read, but the report says: %s", text)
			}
			if s.Rate == 0 { // Without a rate, the number of calls depends on the machine.
				return
			}
			reads, calls := r.LatencyReadsUS.count(), r.LatencyUS.count()
			callers := int64(s.Senders * s.clients())
			if reads == 0 || 2*reads < calls-callers || 2*reads > calls+callers {
				t.Errorf("%d of %d timed calls are reads, want half", reads, calls)
			}
		})
	}
}

// laggingService applies each command only when the next one arrives, and its reads do not wait for that.
type laggingService struct {
	tally   *worker.Tally
	pending []byte
}

func (s *laggingService) Do(_ context.Context, _ int, command []byte) error {
	if s.pending != nil {
		s.tally.Apply(s.pending)
	}
	s.pending = append(s.pending[:0], command...)
	return nil
}

func (s *laggingService) Read(_ context.Context, f func()) error {
	f()
	return nil
}

func (s *laggingService) Close() error { return nil }

func TestStaleReadMakesTheRunWrong(t *testing.T) {
	s := halfReads(t, "rate=200")
	b := newTestBench(goroutine(func(_ context.Context, a *worker.Assignment) (*worker.System, error) {
		tally := worker.NewTally(&a.Plan)
		return worker.ServiceSystem(&laggingService{tally: tally}, a, tally), nil
	}))
	r := b.run(t.Context(), &site{}, &s)
	if r.verdict() != runWrong || !strings.Contains(r.Error, "a stale read shows 0 commands, although 1") {
		t.Errorf("the verdict is %q, with the error %v", r.verdict(), r.Wrong())
	}
}

func TestReportsShowTheLatencyOfReads(t *testing.T) {
	r := floodOf("replica", 0, 100)
	r.LatencyReadsUS = &Latency{P50: 123.4, Count: 1000}
	for name, write := range map[string]func(io.Writer, []Result) error{"JSON": writeJSON, "CSV": writeCSV, "HTML": writeReport} {
		var text strings.Builder
		testenv.Must(t, write(&text, []Result{r}))
		want := "123.4"
		if name == "HTML" {
			want = "<td>123 µs</td>"
		}
		if !strings.Contains(text.String(), want) {
			t.Errorf("%s lacks the latency:\n%s", name, &text)
		}
	}
}

func TestImpossibleReadsAreRefused(t *testing.T) {
	for line, want := range map[string]string{
		"reads=-1":                 "not within 0 to 99",
		"reads=100":                "not within 0 to 99",
		"engine=stampede":          "add --engine replica",
		"engine=etcd lab=true":     "use --engine replica or raft",
		"stream=true":              "use --clients",
		"in-flight=1001":           "at most 1000",
		"in-flight=1 queries=true": "choose one",

		"engine=raft lab=true senders=2 kill=sequencer duration=5s": "use --kill member",
	} {
		s := halfReads(t, line)
		if got := fmt.Sprint(s.validate()); !strings.HasPrefix(got, "reads ") || !strings.Contains(got, want) {
			t.Errorf("%s: the error is %q, want %q", line, got, want)
		}
	}
}
