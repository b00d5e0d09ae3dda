package sock

import (
	"unsafe"

	"stampede/batch"
)

// reserveChunks is the size of the reserve in chunks.
const reserveChunks = 4

// slots is the memory that packets are received into. It consists of chunks,
// which are divided into slots of equal size, one slot per packet. With GRO a
// slot is a whole chunk. Slot i is slot i%perChunk of chunk i/perChunk.
//
// If the application has retained a chunk, reclaim replaces it before the next
// receive. So the memory changes its owner without a copy. The chunks that are
// present come first, and the arena returns the chunk that was released last,
// so under low load few chunks are in use, which stay in the CPU's
// cache.
//
// If the arena has no free chunk, packets go into the reserve, whose memory the
// application must copy. Without it the socket could not receive the
// acknowledgements that allow the application to release memory.
type slots struct {
	arena     *batch.Arena
	count     int
	slotBytes int
	perChunk  int            // number of slots into which one chunk of 64 KiB is divided
	chunks    []*batch.Chunk // the 64 KiB buffers that packets are received into; chunks[:ready] are present, the others are nil
	ready     int
	iovs      []packetIovs // iovecs for recvmmsg that point to each packet's header and payload buffers, indexed by slot
	used      int          // number of slots, from the first, that the last receive has filled
	reserve   []byte
	onReserve bool // whether packets are received into the private reserve buffer, because the arena has no free chunk
}

func newSlots(arena *batch.Arena, count, slotBytes int, iovs []packetIovs) slots {
	perChunk := max(batch.ChunkBytes/slotBytes, 1)
	return slots{
		arena: arena, count: count, slotBytes: slotBytes, perChunk: perChunk, iovs: iovs,
		chunks:  make([]*batch.Chunk, (count+perChunk-1)/perChunk),
		reserve: make([]byte, reserveChunks*batch.ChunkBytes),
	}
}

// reclaim replaces the chunks that the application has retained. If the arena
// has no free chunk, the last chunk takes the place of a missing one. reclaim
// begins with the last chunk, so that a chunk that moves was examined before.
func (s *slots) reclaim() {
	touched := (s.used + s.perChunk - 1) / s.perChunk
	for i := min(touched, s.ready) - 1; i >= 0; i-- {
		if !s.chunks[i].Shared() {
			continue
		}
		s.chunks[i].Release()
		if c := s.arena.Take(); c != nil {
			s.place(i, c)
			continue
		}
		s.ready--
		if i != s.ready {
			s.place(i, s.chunks[s.ready])
		}
		s.chunks[s.ready] = nil
	}
	s.used, s.onReserve = 0, false
}

// provide makes sure that want slots from used on have memory, as far as
// possible, and returns their number.
func (s *slots) provide(used, want int) int {
	want = min(want, s.count-used)
	for s.ready*s.perChunk < used+want {
		c := s.arena.Take()
		if c == nil {
			break
		}
		s.ready++
		s.place(s.ready-1, c)
	}
	if s.ready == 0 {
		s.onReserve = true
		want = min(want, len(s.reserve)/s.slotBytes-used)
		for i := used; i < used+want; i++ {
			s.setSlot(i, s.reserve[i*s.slotBytes:])
		}
	} else {
		want = min(want, s.ready*s.perChunk-used)
	}
	return max(want, 0)
}

// place makes c chunk i.
func (s *slots) place(i int, c *batch.Chunk) {
	s.chunks[i] = c
	for k := range s.perChunk {
		if slot := i*s.perChunk + k; slot < s.count {
			s.setSlot(slot, c.Bytes[k*s.slotBytes:])
		}
	}
}

// setSlot sets the memory of slot i.
func (s *slots) setSlot(i int, memory []byte) {
	s.iovs[i][1].Base = &memory[0]
	s.iovs[i][1].SetLen(s.slotBytes)
}

// slot returns the memory of slot i.
func (s *slots) slot(i int) []byte { return unsafe.Slice(s.iovs[i][1].Base, s.slotBytes) }

// chunk returns the chunk that contains slot i, or nil if the slot is in the
// reserve.
func (s *slots) chunk(i int) *batch.Chunk {
	if s.onReserve {
		return nil
	}
	return s.chunks[i/s.perChunk]
}

// release returns all chunks to the arena.
func (s *slots) release() {
	for _, c := range s.chunks[:s.ready] {
		c.Release()
	}
	clear(s.chunks)
	s.ready, s.used = 0, 0
}
