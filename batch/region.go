package batch

import (
	"math/bits"
	"unsafe"
)

// A region divides its memory into units of 1 KiB. The smallest block is one
// unit; a block of order o has 1<<o units.
const (
	unitBits  = 10
	unitBytes = 1 << unitBits
)

// Values of region.state, beside the order of a free block.
const (
	unitInside = -1   // state of a 1 KiB unit of the allocator that is not the first unit of a block
	unitUsed   = 0x40 // flag in the state of a 1 KiB unit: an allocated block begins here; ORed with the block's order
	unitShared = 0x20 // flag in the state of an allocated block: Retain gave it further owners, which region.shares counts
)

// region is a buddy allocator for one piece of a pool's memory: the size of a
// block is a power of two, a large block is split when a small one is needed,
// and two free halves are merged again. So the memory does not fragment over time.
type region struct {
	mem      []byte
	maxOrder int     // buddy order of the largest block; a block of order n has 2^n KiB
	heads    []int32 // heads of the free lists, indexed by buddy order: the 1 KiB unit at which the first block begins; -1 = empty
	next     []int32 // forward links of the free lists, indexed by 1 KiB unit: the next free block of the same size; -1 = none
	prev     []int32 // backward links of the free lists, indexed by 1 KiB unit: the previous free block of the same size; -1 = none
	state    []int8  // indexed by 1 KiB unit: buddy order of the block that begins there, with flags if allocated, or unitInside
	free     int     // total bytes in the free blocks
	retired  bool    // whether the memory must never change again; see Pool.Abandon
	replaces bool    // whether the pool has allocated the memory in place of a retired region

	shares map[int]int // number of extra owners that Retain gave a block, keyed by the block's first 1 KiB unit
}

// newRegion returns a region whose blocks are all free. It does not touch mem.
func newRegion(mem []byte, maxOrder int) *region {
	units := len(mem) >> unitBits
	r := &region{
		mem:      mem,
		maxOrder: maxOrder,
		next:     make([]int32, units),
		prev:     make([]int32, units),
		state:    make([]int8, units),
	}
	r.heads = make([]int32, r.maxOrder+1)
	for i := range r.heads {
		r.heads[i] = -1
	}
	for i := range r.state {
		r.state[i] = unitInside
	}
	// Cover all units with free blocks, the largest first. The first blocks are
	// pushed last, so that they are used first.
	whole := units &^ (1<<r.maxOrder - 1)
	for at := units; at > whole; {
		o := bits.TrailingZeros(uint(at))
		at -= 1 << o
		r.push(at, o)
	}
	for at := whole; at > 0; {
		at -= 1 << r.maxOrder
		r.push(at, r.maxOrder)
	}
	return r
}

// orderOf returns the order of the smallest block that holds n bytes.
func orderOf(n int) int {
	return max(bits.Len(uint(max(n, 1)-1)), unitBits) - unitBits
}

// size returns the number of bytes in all blocks.
func (r *region) size() int { return len(r.state) << unitBits }

// get returns a buffer of n bytes, or nil if no free block is large enough.
func (r *region) get(n int) []byte {
	want := orderOf(n)
	order := want
	for order <= r.maxOrder && r.heads[order] < 0 {
		order++
	}
	if order > r.maxOrder {
		return nil
	}
	unit := int(r.heads[order])
	r.remove(unit, order)
	for order > want {
		order--
		r.push(unit+1<<order, order)
	}
	r.state[unit] = unitUsed | int8(want)
	start, size := unit<<unitBits, unitBytes<<want
	return r.mem[start : start+n : start+size]
}

// put takes an owner from the used block at a unit, and frees the block if that was the last one.
func (r *region) put(unit int) {
	if r.state[unit]&unitShared != 0 {
		if r.shares[unit]--; r.shares[unit] == 0 {
			delete(r.shares, unit)
			r.state[unit] &^= unitShared
		}
		return
	}
	order := int(r.state[unit] &^ unitUsed)
	if Invariants && !r.retired {
		start := unit << unitBits
		poison(r.mem[start : start+unitBytes<<order])
	}
	r.state[unit] = unitInside
	for order < r.maxOrder {
		buddy := unit ^ 1<<order
		if buddy+1<<order > len(r.state) || int(r.state[buddy]) != order {
			break
		}
		r.remove(buddy, order)
		unit &^= 1 << order
		order++
	}
	r.push(unit, order)
}

// retain gives the used block at a unit one more owner.
func (r *region) retain(unit int) {
	if r.shares == nil {
		r.shares = map[int]int{}
	}
	r.shares[unit]++
	r.state[unit] |= unitShared
}

// blockAt returns the used block that has the byte at an offset, or nil.
func (r *region) blockAt(offset int) []byte {
	unit := offset >> unitBits
	for r.state[unit] == unitInside { // A block begins at a multiple of its size.
		unit &= unit - 1
	}
	if !r.used(unit) {
		return nil
	}
	start := unit << unitBits
	end := start + unitBytes<<(r.state[unit]&^(unitUsed|unitShared))
	return r.mem[start:end:end]
}

// used reports whether a used block begins at a unit.
func (r *region) used(unit int) bool { return r.state[unit] >= 0 && r.state[unit]&unitUsed != 0 }

// offsetOf returns where b begins in the units of the region, in bytes, or -1 if it is outside them.
func (r *region) offsetOf(b []byte) int {
	if cap(b) == 0 || len(r.state) == 0 {
		return -1
	}
	// If b lies before mem, the difference wraps around and is too large.
	offset := uintptr(unsafe.Pointer(unsafe.SliceData(b))) - uintptr(unsafe.Pointer(unsafe.SliceData(r.mem)))
	if offset>>unitBits >= uintptr(len(r.state)) {
		return -1
	}
	return int(offset)
}

// push adds a free block to the list of its order.
func (r *region) push(unit, order int) {
	r.state[unit] = int8(order)
	head := r.heads[order]
	r.next[unit], r.prev[unit] = head, -1
	if head >= 0 {
		r.prev[head] = int32(unit)
	}
	r.heads[order] = int32(unit)
	r.free += unitBytes << order
}

// remove removes a free block from the list of its order.
func (r *region) remove(unit, order int) {
	next, prev := r.next[unit], r.prev[unit]
	if next >= 0 {
		r.prev[next] = prev
	}
	if prev >= 0 {
		r.next[prev] = next
	} else {
		r.heads[order] = next
	}
	r.state[unit] = unitInside
	r.free -= unitBytes << order
}
