package sim

import (
	"runtime"
	"testing"
)

// largeWorld reserves about 200 MB.
const largeWorld = "processors 1 2 3 4 5\ndefaults all\nstop"

func TestLargeWorldStaysOffTheHeap(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	new(Runner).Run(parse(t, largeWorld), Options{})
	runtime.ReadMemStats(&after)
	if bytes := after.TotalAlloc - before.TotalAlloc; bytes > maxHeapBytes+blockBytes {
		t.Errorf("the world has allocated %d bytes on the heap", bytes)
	}
}

func TestRunnerReusesItsMemory(t *testing.T) {
	var r Runner
	r.Run(parse(t, largeWorld), Options{})
	blocks := len(r.w.memory.blocks)
	r.Run(parse(t, largeWorld), Options{})
	if got := len(r.w.memory.blocks); got != blocks {
		t.Errorf("the second run has %d blocks, and the first %d", got, blocks)
	}
}

func TestOnlyMemoryOfUnreachablePoolsIsReused(t *testing.T) {
	const size = maxHeapBytes + 1
	live := new(memoryPool)
	defer runtime.KeepAlive(live)
	inUse := &live.get(size)[0]
	seen := map[*byte]bool{}
	for range 1000 {
		runtime.GC()
		block := &new(memoryPool).get(size)[0]
		if block == inUse {
			t.Fatal("two pools share a block")
		}
		if seen[block] {
			return
		}
		seen[block] = true
	}
	t.Error("no block was reused")
}
