package daemon

import (
	"slices"

	"stampede/internal/ipc/ipcio"
)

const (
	blockBytes    = 64 << 10
	slabBytes     = 2 << 20 // size of a slab, the unit in which memory is taken from the system: one huge page
	blocksPerSlab = slabBytes / blockBytes
)

// blockPool has blocks of memory outside the Go heap. It takes them from slabs, and gives
// a slab back to the operating system when none of its blocks is in use, except for one.
//
// A new page costs the kernel more than copying a message into it, on some virtual machines
// sixty times as much. A slab is one huge page if the system provides them.
//
// It is not safe for concurrent use.
type blockPool struct {
	slabs  []*slab                         // slabs (large allocations that are divided into blocks) that have both used and free blocks
	spare  *slab                           // a wholly unused slab of memory that is kept for reuse; nil = none
	obtain func(bytes int) ([]byte, error) // allocates a slab of memory; nil means ipcio.Map, and only tests set another function
}

type slab struct {
	memory []byte
	free   []int // byte offsets of the unused blocks in the slab's memory
}

// block is a part of a slab.
type block struct {
	slab   *slab
	at     int
	uid    uint32 // ID of the user for whose programs the block holds events
	memory []byte // the block's memory: blockBytes bytes within its slab
	filled int    // number of bytes at the start of the block that hold events
	uses   int    // reference count of the block: the clients' references, plus one while new events are appended to the block
}

// take returns an empty block. It returns false if the system has no memory.
func (p *blockPool) take() (b *block, ok bool) {
	if len(p.slabs) == 0 {
		s := p.spare
		if p.spare = nil; s == nil {
			obtain := p.obtain
			if obtain == nil {
				obtain = ipcio.Map
			}
			memory, err := obtain(slabBytes)
			if err != nil {
				return nil, false
			}
			s = &slab{memory: memory}
			for i := range blocksPerSlab {
				s.free = append(s.free, i*blockBytes)
			}
		}
		p.slabs = append(p.slabs, s)
	}
	s := p.slabs[len(p.slabs)-1]
	last := len(s.free) - 1
	at := s.free[last]
	s.free = s.free[:last]
	if last == 0 {
		p.slabs = p.slabs[:len(p.slabs)-1]
	}
	return &block{slab: s, at: at, memory: s.memory[at : at+blockBytes]}, true
}

// put takes a block back.
func (p *blockPool) put(b *block) {
	s := b.slab
	s.free = append(s.free, b.at)
	switch len(s.free) {
	case 1:
		p.slabs = append(p.slabs, s)
	case blocksPerSlab:
		i := slices.Index(p.slabs, s)
		p.slabs = slices.Delete(p.slabs, i, i+1)
		if p.spare != nil {
			ipcio.Unmap(s.memory)
			return
		}
		p.spare = s
	}
}
