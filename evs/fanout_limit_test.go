package evs_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
)

func TestLogWarnsOnceAboveHalfOfTheLimitOfGroups(t *testing.T) {
	for detect, half := range map[time.Duration]int{12 * time.Millisecond: 4000, 30 * time.Millisecond: 10_000} {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			start := func(id evs.ProcessorID) (*evs.Processor, *logLines) {
				config, log := c.Config(id), new(logLines)
				config.FailureTimeout = detect
				config.Logger = slog.New(log)
				p, err := evs.New(config)
				must(t, err)
				t.Cleanup(func() { p.Close() })
				must(t, p.Start(t.Context()))
				return p, log
			}
			expect := func(log *logLines, when string, want int) {
				t.Helper()
				time.Sleep(10 * detect)
				lines := log.with("many groups")
				if len(lines) != want {
					t.Fatalf("with detect %v, %s, the log has %q", detect, when, lines)
				}
				for _, words := range []string{"WARN", fmt.Sprint("limit=", 2*half), "Raise detect"} {
					if want > 0 && !strings.Contains(lines[0], words) {
						t.Errorf("%q lacks %q", lines[0], words)
					}
				}
			}
			p, log := start(1)
			groups := numberedGroups(1000)
			for range half / len(groups) {
				newHandle(t, p, groups...)
			}
			expect(log, "at half of the limit", 0)
			h := newHandle(t, p, testGroup)
			expect(log, "above half of the limit", 1)
			must(t, h.Leave(t.Context(), testGroup))
			must(t, h.Join(t.Context(), groups...))
			expect(log, "after further changes", 1)
			_, log = start(2)
			expect(log, "at a new host", 1)
		})
	}
}

func numberedGroups(n int) (list []evs.Group) {
	for i := range n {
		list = append(list, evs.GroupNamed(fmt.Sprint("topic-", i)))
	}
	return list
}
