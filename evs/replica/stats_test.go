package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// The figures count what callers have done, and tell which voters are up to date.
func TestStats(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 3)
		defer end()
		if err := rs[1].Read(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		check := func(ready int, upToDate string) {
			t.Helper()
			if s := rs[1].Stats(); s.Commands != 1 || s.Reads != 1 || fmt.Sprint(s.UpToDate) != upToDate {
				t.Errorf("%+v", s)
			}
			var page bytes.Buffer
			if err := replica.WriteMetrics(&page, rs[1], rs[2]); err != nil {
				t.Fatal(err)
			}
			for _, line := range []string{
				fmt.Sprintf(`stampede_replica_ready{service="counters",processor="1"} %d`, ready), `stampede_replica_voters{service="counters",processor="2"} 3`,
				`stampede_replica_commands_total{service="counters",processor="1"} 1`,
				`stampede_replica_write_duration_seconds_bucket{service="counters",processor="2",le="+Inf"} 0`,
			} {
				if !strings.Contains(page.String(), "\n"+line+"\n") {
					t.Errorf("no %s in\n%s", line, &page)
				}
			}
		}
		check(1, "[1 2 3]")
		c.Crash(3)
		time.Sleep(10 * time.Second)
		check(1, "[1 2]")
		c.Partition(1)
		time.Sleep(10 * time.Second)
		check(0, "[]")
	})
}

// Each write to disk is measured.
func TestWritesAreMeasured(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openAt(t, c, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
		defer r.Close()
		countA(t, r, "1")
		if s := r.Stats(); s.Writes == 0 || s.OnDisk != s.Last || s.Last == 0 {
			t.Errorf("%+v", s)
		}
	})
}

// One command of 200 is slow, which only the highest percentile shows. Time is simulated.
func TestAnswersAreMeasured(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		m := wrong{counters{}, func(command []byte) []byte { time.Sleep(time.Duration(len(command)) * time.Second); return nil }}
		r, err := replica.Open(t.Context(), c.Handle(1), m, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1}})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		for i := range 200 {
			if _, err := r.Do(t.Context(), make([]byte, 1+i/199*19)); err != nil {
				t.Fatal(err)
			}
		}
		s := r.Stats()
		if a := s.AnswerTime; time.Duration(a.P50).Round(time.Second) != time.Second || a.P99 >= 2e9 || a.P999 < 20e9 {
			t.Errorf("%+v", s)
		}
		var page bytes.Buffer
		if err := replica.WriteMetrics(&page, r); err != nil {
			t.Fatal(err)
		}
		for bound, n := range map[string]int{"0.5": 0, "1.5": 199, "2": 199, "+Inf": 200} {
			if line := fmt.Sprintf("answer_duration_seconds_bucket{service=\"counters\",processor=\"1\",le=%q} %d\n", bound, n); !strings.Contains(page.String(), line) {
				t.Errorf("no %s in\n%s", line, &page)
			}
		}
	})
}

func TestStatusForgetsASlowAnswerWithinAMinute(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		m := wrong{counters{}, func(command []byte) []byte { time.Sleep(time.Duration(len(command)) * time.Second); return nil }}
		r, err := replica.Open(t.Context(), c.Handle(1), m, replica.Options{Name: "counters", InMemory: true, Voters: []evs.ProcessorID{1}})
		testenv.Must(t, err)
		defer r.Close()
		take := func(seconds int) replica.Status {
			_, err := r.Do(t.Context(), make([]byte, seconds))
			testenv.Must(t, err)
			return r.Status()
		}
		take(3)
		for age := 1; age <= 70; age++ {
			s := take(1)
			isSlow := s.AnswerP99 >= 3*time.Second
			if age < 30 && !isSlow || age > 61 && (isSlow || s.AnswerWindow < 30*time.Second) || s.AnswerWindow > 62*time.Second || s.AnswerP50 < time.Second {
				t.Fatalf("after %d s, p50 is %v and p99 is %v over %v", age, s.AnswerP50, s.AnswerP99, s.AnswerWindow)
			}
		}
		time.Sleep(62 * time.Second)
		if s := r.Stats(); s.AnswerP99 != 0 || s.AnswerWindow != 0 || s.AnswerTime.Max < 3e9 {
			t.Errorf("after an idle minute: %+v", s)
		}
	})
}

// Queries name the bounds of buckets, and those of release 0.20.0 are among them.
func TestHistogramsKeepTheirBounds(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		r := openAt(t, c, 1, replica.Options{Voters: []evs.ProcessorID{1}, Dir: t.TempDir()})
		defer r.Close()
		var page strings.Builder
		testenv.Must(t, replica.WriteMetrics(&page, r))
		for name, bounds := range map[string]string{
			"write":  "2e-05 0.0001 0.001 0.003 0.01 0.03 0.1 0.3 1 3 10",
			"answer": "1e-05 2e-05 5e-05 0.0001 0.0002 0.0005 0.001 0.002 0.005 0.01 0.02 0.05 0.1 0.2 0.5 1 2 3 5 10",
		} {
			for bound := range strings.FieldsSeq(bounds) {
				if series := fmt.Sprintf(`%s_duration_seconds_bucket{service="counters",processor="1",le=%q}`, name, bound); !strings.Contains(page.String(), series) {
					t.Errorf("no %s", series)
				}
			}
		}
	})
}

func TestMetricsSayWhyCommandsWait(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		rs, end := openCounters(t, c, 3)
		defer end()
		c.Partition(1)
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		waited := func() (seconds float64) {
			var page strings.Builder
			replica.WriteMetrics(&page, rs[1])
			_, value, _ := strings.Cut(page.String(), `stampede_replica_command_wait_seconds_total{service="counters",processor="1",reason="service"}`)
			if _, err := fmt.Sscan(value, &seconds); err != nil {
				t.Fatalf("%v in\n%s", err, &page)
			}
			return seconds
		}
		before := waited()
		rs[1].Do(ctx, []byte("a"))
		time.Sleep(10 * time.Second)
		if got := waited() - before; got < 59.9 || got > 60.1 {
			t.Errorf("a command that has waited a minute for a majority counts as %v s", got)
		}
	})
}
