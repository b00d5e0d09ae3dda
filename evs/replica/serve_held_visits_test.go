//go:build !exported

package replica

import (
	"testing"
	"time"

	"stampede/internal/replication/port"
)

func TestEachRefusalAdmitsOneTimelyReturn(t *testing.T) {
	var h heldVisits
	start := time.Unix(1000, 0)
	a, b := visitor{host: "h"}, visitor{host: "h", session: port.Session{ID: 1}}
	for i, step := range []struct {
		who     visitor
		at      time.Duration
		isFirst bool
	}{
		{a, 0, true},
		{b, 0, true},
		{a, returnTime, false},
		{a, returnTime, true},
		{b, returnTime + 1, true},
	} {
		if got := h.note(step.who, start.Add(step.at)); got != step.isFirst {
			t.Errorf("hello %d is the first: %v", i, got)
		}
	}
}

func TestRefusedClientsTakeLimitedMemory(t *testing.T) {
	var h heldVisits
	now := time.Unix(1000, 0)
	for id := range uint64(2 * maxVisitors) {
		if got := h.note(visitor{session: port.Session{ID: id}}, now); got != (id < maxVisitors) {
			t.Fatalf("client %d is refused: %v", id, got)
		}
	}
	if !h.note(visitor{host: "late"}, now.Add(2*returnTime)) || len(h.refusedAt) != 1 {
		t.Errorf("%d clients are remembered after their time", len(h.refusedAt))
	}
}
