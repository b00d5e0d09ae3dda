package core

import (
	"testing"

	"stampede/internal/protocol/member"
)

func TestShorterDatagramsStayWithinSettingsAndBuffer(t *testing.T) {
	const stock, ample = 2 * 212992, 16 << 20
	for name, c := range map[string]struct {
		buffer, minCharge, datagram int
		want                        member.Capacity
	}{
		"full size":          {buffer: ample, datagram: 8972, want: member.Capacity{Window: 175, History: 934}},
		"ample buffer":       {buffer: ample, datagram: 1472, want: member.Capacity{Window: 1068, History: 5698}},
		"over half the size": {buffer: ample, datagram: 5000, want: member.Capacity{Window: 314, History: 1677}},
		"stock buffer":       {buffer: stock, datagram: 1472, want: member.Capacity{Window: stock / 2304, History: 5698}},
		"next power of two":  {buffer: stock, datagram: 1972, want: member.Capacity{Window: stock / 4352, History: 4253}},
		"frames of a ring":   {buffer: stock, minCharge: 9088, datagram: 1472, want: member.Capacity{Window: stock / 9088, History: 5698}},
	} {
		var m member.Config
		Limits{Datagram: 8972, Window: 1536 << 10, History: 16 << 20, ReceiveBuffer: c.buffer, Charge: 9804, MinCharge: c.minCharge}.Apply(&m)
		if got := m.CapacityFor(c.datagram); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestLimits(t *testing.T) {
	var c member.Config
	Limits{Datagram: 1000, MaxMessage: 5000, Window: 64_000, History: 1_000_000, ReceiveBuffer: 100_000, Charge: 2000}.Apply(&c)
	if c.Datagram != 1000 || c.Window != 50 || c.History != 500 || c.MaxMessage != 5000+32*1024 {
		t.Errorf("%+v", c)
	}
	for _, b := range []struct {
		maxMessage int
		batches    bool
		want       int
	}{{1000, false, 1024}, {1025, false, 2048}, {1000, true, 64 << 10}, {1<<20 + 1, true, 2 << 20}} {
		if got := BlockBytes(b.maxMessage, b.batches); got != b.want {
			t.Errorf("BlockBytes(%d, %v) = %d, want %d", b.maxMessage, b.batches, got, b.want)
		}
	}
}
