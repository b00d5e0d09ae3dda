package sim

import "stampede/internal/offheap"

// memoryPool lends memory to one world and takes all of it back for the next. The memory is not cleared, and is valid
// for as long as the pool is reachable.
//
// A large world reserves gigabytes that it never touches. On the Go heap they would count as live, and the collector would
// let as much garbage pile up. So most blocks come from package offheap, which reuses them once the pool has been collected.
type memoryPool struct {
	blocks [][]byte
	block  int // index of the memory block from which the next allocation is tried; all later blocks are free
	used   int // bytes of that block that are lent
	onHeap int // bytes of all blocks on the Go heap
}

const (
	blockBytes = 16 << 20

	// maxHeapBytes of a pool stay on the Go heap. With an almost empty heap, small worlds would run the collector all the time.
	maxHeapBytes = 64 << 20
)

func (p *memoryPool) reset() { p.block, p.used = 0, 0 }

func (p *memoryPool) get(n int) []byte {
	for ; p.block < len(p.blocks); p.block, p.used = p.block+1, 0 {
		if b := p.blocks[p.block]; len(b)-p.used >= n {
			p.used += n
			return b[p.used-n : p.used : p.used]
		}
	}
	p.blocks = append(p.blocks, p.newBlock(max(n, blockBytes)))
	p.used = n
	return p.blocks[p.block][:n:n]
}

// newBlock allocates n bytes. If the system refuses to map them, the heap may still have room.
func (p *memoryPool) newBlock(n int) []byte {
	if n > maxHeapBytes-p.onHeap {
		if b, err := offheap.AllocFor(p, n); err == nil {
			return b
		}
	}
	p.onHeap += n
	return make([]byte, n)
}
