package evs_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"

	"stampede/evs"
)

// BenchmarkFlood is the time of one message of 64, 1350 or 8000 bytes from one of two
// processors, over real sockets on the loopback interface, until both have it.
func BenchmarkFlood(b *testing.B) {
	for _, size := range []int{64, 1350, 8000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			_, hs := cluster(b, 2, multicast)
			received := receivers(hs, receiveForms["Serve"])
			defer received.stop()
			ctx, payload := context.Background(), make([]byte, size)
			b.SetBytes(int64(size))
			b.ResetTimer()
			target := received.count.Load() + uint64(b.N*len(hs))
			for range b.N {
				must(b, hs[0].McastJoined(ctx, evs.Agreed, payload))
			}
			for received.count.Load() < target {
				runtime.Gosched()
			}
		})
	}
}
