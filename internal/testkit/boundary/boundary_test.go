package boundary

import (
	"encoding/binary"
	"testing"
)

func TestBothSidesOfEachLimitAreTried(t *testing.T) {
	const low, high = 1234, 1<<50 + 77
	tried := map[uint64]bool{}
	fields := func(b []byte) []Field { return []Field{Number(b, 0, 8)} }
	Explore(binary.LittleEndian.AppendUint64(nil, 1e6), fields, func(b []byte) bool {
		v := binary.LittleEndian.Uint64(b)
		tried[v] = true
		return low <= v && v <= high
	})
	for _, v := range []uint64{0, low - 1, low, high, high + 1, 1 << 63, 1<<63 + 1e6, 1<<64 - 1} {
		if !tried[v] {
			t.Errorf("%d is not among the %d values that were tried", v, len(tried))
		}
	}
}
