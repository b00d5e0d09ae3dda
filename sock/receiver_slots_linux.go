package sock

import (
	"unsafe"

	"stampede/batch"
)

// reserveChunks is the size of a ring's reserve in chunks.
const reserveChunks = 4

// ring is the memory that packets are received into. It consists of chunks,
// which are divided into slots of equal size, one slot per packet. With GRO a
// slot is a whole chunk. Slot i is slot i%perChunk of chunk i/perChunk.
//
// If the application has retained a chunk, the ring replaces it before the next
// receive. So the memory changes its owner without a copy. The chunks that the
// ring has come first, and the arena returns the chunk that was released last,
// so under low load the ring uses few chunks, which stay in the CPU's
// cache.
//
// If the arena has no free chunk, the ring uses its reserve, whose memory the
// application must copy. Without it the socket could not receive the
// acknowledgements that allow the application to release memory.
type ring struct {
	arena     *batch.Arena
	slots     int
	slotBytes int
	perChunk  int            // number of packet buffers (slots) into which one chunk of 64 KiB is divided
	chunks    []*batch.Chunk // the 64 KiB buffers that packets are received into; chunks[:ready] are present, the others are nil
	ready     int
	iovs      []packetIovs // iovecs for recvmmsg that point to each packet's header and payload buffers, indexed by slot
	used      int          // number of packet buffers (slots), from the first, that the last receive has filled
	reserve   []byte
	onReserve bool // whether packets are received into the private reserve buffer, because the arena has no free chunk
}

func newRing(arena *batch.Arena, slots, slotBytes int, iovs []packetIovs) ring {
	perChunk := max(batch.ChunkBytes/slotBytes, 1)
	return ring{
		arena: arena, slots: slots, slotBytes: slotBytes, perChunk: perChunk, iovs: iovs,
		chunks:  make([]*batch.Chunk, (slots+perChunk-1)/perChunk),
		reserve: make([]byte, reserveChunks*batch.ChunkBytes),
	}
}

// reclaim replaces the chunks that the application has retained. If the arena
// has no free chunk, the last chunk takes the place of a missing one. reclaim
// begins with the last chunk, so that a chunk that moves was examined before.
func (r *ring) reclaim() {
	touched := (r.used + r.perChunk - 1) / r.perChunk
	for i := min(touched, r.ready) - 1; i >= 0; i-- {
		if !r.chunks[i].Shared() {
			continue
		}
		r.chunks[i].Release()
		if c := r.arena.Take(); c != nil {
			r.place(i, c)
			continue
		}
		r.ready--
		if i != r.ready {
			r.place(i, r.chunks[r.ready])
		}
		r.chunks[r.ready] = nil
	}
	r.used, r.onReserve = 0, false
}

// provide makes sure that want slots from used on have memory, as far as
// possible, and returns their number.
func (r *ring) provide(used, want int) int {
	want = min(want, r.slots-used)
	for r.ready*r.perChunk < used+want {
		c := r.arena.Take()
		if c == nil {
			break
		}
		r.ready++
		r.place(r.ready-1, c)
	}
	if r.ready == 0 {
		r.onReserve = true
		want = min(want, len(r.reserve)/r.slotBytes-used)
		for i := used; i < used+want; i++ {
			r.setSlot(i, r.reserve[i*r.slotBytes:])
		}
	} else {
		want = min(want, r.ready*r.perChunk-used)
	}
	return max(want, 0)
}

// place makes c chunk i of the ring.
func (r *ring) place(i int, c *batch.Chunk) {
	r.chunks[i] = c
	for k := range r.perChunk {
		if slot := i*r.perChunk + k; slot < r.slots {
			r.setSlot(slot, c.Bytes[k*r.slotBytes:])
		}
	}
}

// setSlot sets the memory of slot i.
func (r *ring) setSlot(i int, memory []byte) {
	r.iovs[i][1].Base = &memory[0]
	r.iovs[i][1].SetLen(r.slotBytes)
}

// slot returns the memory of slot i.
func (r *ring) slot(i int) []byte { return unsafe.Slice(r.iovs[i][1].Base, r.slotBytes) }

// chunk returns the chunk that contains slot i, or nil if the slot is in the
// reserve.
func (r *ring) chunk(i int) *batch.Chunk {
	if r.onReserve {
		return nil
	}
	return r.chunks[i/r.perChunk]
}

// release returns all chunks to the arena.
func (r *ring) release() {
	for _, c := range r.chunks[:r.ready] {
		c.Release()
	}
	clear(r.chunks)
	r.ready, r.used = 0, 0
}
