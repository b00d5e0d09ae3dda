package evs

import (
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

func TestFirstChunksAreResidentExceptInSimulatedTime(t *testing.T) {
	for _, simulated := range []bool{false, true} {
		c := Config{Limits: Limits{HistoryBytes: 16 << 20, SendQueueBytes: 1 << 20, MaxMessageBytes: 1 << 20, ReassemblyBytes: 16 << 20}}
		m, err := newMemory(c, 1472, simulated)
		must(t, err)
		pages := make([]byte, 2*batch.ChunkBytes/os.Getpagesize())
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&m.send[0])), 2*batch.ChunkBytes, uintptr(unsafe.Pointer(&pages[0])))
		runtime.KeepAlive(m)
		if errno != 0 {
			t.Fatal(errno)
		}
		for i, page := range pages {
			if resident := page&1 != 0; resident == simulated {
				t.Fatalf("simulated is %v, and page %d is resident: %v", simulated, i, resident)
			}
		}
	}
}
