package replica

import (
	"log/slog"
	"strings"
	"testing"

	"stampede/internal/replication"
)

func TestReplicaThatDoesNotGainLogsWhyOnce(t *testing.T) {
	for _, c := range []struct {
		name     string
		applied  func(second int) int // while the log grows by 100 entries a second
		received func(second int) int
		warns    bool
	}{
		{name: "it gains", applied: func(s int) int { return 110 * s }},
		{name: "it keeps its distance", applied: func(s int) int { return 100 * s }, warns: true},
		{name: "a long snapshot arrives", received: func(s int) int { return s }},
		{name: "snapshots begin again and again", received: func(s int) int { return s % 5 }, warns: true},
	} {
		var text strings.Builder
		log := slog.New(slog.NewTextHandler(&text, nil))
		var l catchUpLog
		for second := range 60 {
			s := replication.Status{Epoch: 1, Ordered: uint64(1000 + 100*second), CatchingUp: true, Hindrance: "a reason"}
			applied := 0
			if c.applied != nil {
				applied = c.applied(second)
			} else {
				s.ReceivedBytes = int64(c.received(second))
			}
			l.note(log, &s, uint64(applied))
			if second < gainSeconds && text.Len() > 0 {
				t.Fatalf("%s: after %d s, the log has %s", c.name, second, &text)
			}
		}
		l.note(log, &replication.Status{Epoch: 1}, 0)
		warnings, ends := strings.Count(text.String(), "a reason"), strings.Count(text.String(), "has caught up")
		if warnings != ends || warnings > 1 || (warnings == 1) != c.warns {
			t.Errorf("%s: the log has %q", c.name, &text)
		}
	}
}
