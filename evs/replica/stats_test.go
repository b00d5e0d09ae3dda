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
		if s.AnswerP50.Round(time.Second) != time.Second || s.AnswerP99 >= 2*time.Second || s.AnswerP999 < 20*time.Second || s.AnswerTime.P999 != uint64(s.AnswerP999) {
			t.Errorf("%+v", s)
		}
		var page bytes.Buffer
		if err := replica.WriteMetrics(&page, r); err != nil {
			t.Fatal(err)
		}
		for bound, n := range map[string]int{"0.5": 0, "2": 199, "+Inf": 200} {
			if line := fmt.Sprintf("answer_duration_seconds_bucket{service=\"counters\",processor=\"1\",le=%q} %d\n", bound, n); !strings.Contains(page.String(), line) {
				t.Errorf("no %s in\n%s", line, &page)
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
