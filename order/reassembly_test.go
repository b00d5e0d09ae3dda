package order

import (
	"testing"

	"stampede/batch"
)

// The application stays behind by the same number of messages, and releases them one by one.
func TestReleaseCostsTheSameBehindAnyBacklog(t *testing.T) {
	const size, releases = 1 << 10, 2000
	for _, behind := range []uint64{10, 500} {
		m := messageBuffers{pool: batch.NewPool(make([]byte, 4<<20), size), waits: new(uint64)}
		free, moved := m.pool.Free(), 0
		for n := uint64(1); n <= behind+releases; n++ {
			m.noteDelivered(m.get(size), nil, n)
			before := len(m.delivered)
			m.reclaim(max(n, behind) - behind)
			if len(m.delivered) < before {
				moved += len(m.delivered)
			}
		}
		if moved > releases {
			t.Errorf("behind %d messages, %d releases have moved %d entries", behind, releases, moved)
		}
		m.reclaim(behind + releases)
		if m.pool.Free() != free || len(m.delivered) > 0 {
			t.Errorf("at the end, %d of %d bytes are free, and %d entries are left", m.pool.Free(), free, len(m.delivered))
		}
	}
}
