package member

import (
	"testing"

	"stampede/wire"
)

// TestWaitsForExpectedProcessors: with Config.StartTogether, a processor waits until it and all that
// are expected hear each other, or until it hears one whose cluster has begun.
func TestWaitsForExpectedProcessors(t *testing.T) {
	now := int64(5000 * ms)
	for _, begun := range []bool{false, true} {
		m := newProcessor()
		m.cfg.StartTogether = true
		m.neighbours.SetExpected([]wire.ProcessorID{1, 2, 3}, 3)
		if !m.hearing.waits() {
			t.Error("the processor does not wait for the expected ones")
		}
		for _, id := range []wire.ProcessorID{2, 3} {
			p := m.neighbours.find(id)
			p.confirmed, p.begun, p.row.hears = true, begun, []wire.ProcessorID{1}
			p.liveness.hear(now)
			m.hearing.updateOwnRow(now)
			if waits := id == 2 && !begun; m.hearing.waits() != waits {
				t.Errorf("others up to %d are there, their cluster has begun: %v. It waits: %v", id, begun, !waits)
			}
		}
	}
}
