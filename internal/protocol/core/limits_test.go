package core

import (
	"testing"

	"stampede/internal/protocol/member"
)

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
