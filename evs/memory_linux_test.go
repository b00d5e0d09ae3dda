package evs

import (
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/batch"
)

// residentChunks returns how many of the first n chunks of an arena are wholly resident.
func residentChunks(t *testing.T, arena []byte, n int) int {
	pages := make([]byte, n*batch.ChunkBytes/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&arena[0])), uintptr(n*batch.ChunkBytes), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		t.Fatal(errno)
	}
	for i, page := range pages {
		if page&1 == 0 {
			return i * os.Getpagesize() / batch.ChunkBytes
		}
	}
	return n
}

// The arena is a new mapping, because memory that another processor has used can be resident already.
func TestPrefaultTouchesTwoChunks(t *testing.T) {
	arena, err := unix.Mmap(-1, 0, 3*batch.ChunkBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	must(t, err)
	defer unix.Munmap(arena)
	unix.Madvise(arena, unix.MADV_NOHUGEPAGE) // This fails only if the kernel has no huge pages.
	prefault(arena)
	if n := residentChunks(t, arena, 3); n != 2 {
		t.Errorf("%d chunks are resident", n)
	}
}

func TestFirstChunksOfTheSendQueueAreResident(t *testing.T) {
	c := Config{Limits: Limits{HistoryBytes: 16 << 20, SendQueueBytes: 1 << 20, MaxMessageBytes: 1 << 20, ReassemblyBytes: 16 << 20}}
	m, err := newMemory(c, 1472, false)
	must(t, err)
	if n := residentChunks(t, m.send, 2); n != 2 {
		t.Errorf("%d chunks are resident", n)
	}
	runtime.KeepAlive(m)
}
