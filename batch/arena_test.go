package batch

import (
	"bytes"
	"slices"
	"testing"
)

func TestArenaReusesTheLastChunk(t *testing.T) {
	mem := make([]byte, 3*ChunkBytes+100)
	a := NewArena(mem)
	if a.Len() != 3 || a.Free() != 3 {
		t.Fatalf("%d of %d chunks free, want 3 of 3", a.Free(), a.Len())
	}
	var chunks []*Chunk
	for i := range 3 {
		c := a.Take()
		if &c.Bytes[0] != &mem[i*ChunkBytes] || len(c.Bytes) != ChunkBytes || cap(c.Bytes) != ChunkBytes {
			t.Fatalf("chunk %d is not piece %d of the memory", i, i)
		}
		chunks = append(chunks, c)
	}
	if a.Take() != nil || a.Free() != 0 {
		t.Fatal("an empty arena gave a chunk")
	}
	chunks[0].Release()
	chunks[1].Release()
	if c := a.Take(); c != chunks[1] {
		t.Error("the chunk that came back last did not go out first")
	}
}

func TestChunkComesBackWithItsLastReference(t *testing.T) {
	a := NewArena(make([]byte, ChunkBytes))
	c := a.Take()
	if c.Shared() {
		t.Error("a fresh chunk is shared")
	}
	c.Retain()
	if !c.Shared() {
		t.Error("a chunk kept twice is not shared")
	}
	c.Release()
	if a.Free() != 0 || c.Shared() {
		t.Fatal("released once of twice, the chunk is gone or still shared")
	}
	c.Bytes[7] = 1
	c.Release()
	if a.Free() != 1 {
		t.Fatal("the chunk did not come back")
	}
	if Invariants && c.Bytes[7] != poisonByte {
		t.Error("released memory was not overwritten")
	}
	mustPanic(t, "one release too many", c.Release)
}

// TestHeldChunks: an arena gets one other chunk for each that is held, however often, and later uses all of them.
func TestHeldChunks(t *testing.T) {
	a := NewArena(make([]byte, 2*ChunkBytes))
	for range 3 {
		held := []*Chunk{a.Take(), a.Take()}
		for _, c := range held {
			c.Hold()
			c.Hold()
			c.Release()
		}
		if a.Free() != 2 || a.Len() != 2 || slices.ContainsFunc(a.free, func(c *Chunk) bool { return slices.Contains(held, c) }) {
			t.Fatalf("%d of %d chunks are free, want 2 others", a.Free(), a.Len())
		}
		for _, c := range held {
			c.EndHold()
			if a.Free() != 2 {
				t.Fatal("a chunk is free that is still held")
			}
		}
		for _, c := range held {
			c.EndHold()
		}
		if a.Free() != 4 || a.Len() != 4 {
			t.Fatalf("%d of %d chunks are free, want 4 of 4", a.Free(), a.Len())
		}
	}
}

func TestArenaDoesNotAllocate(t *testing.T) {
	a := NewArena(make([]byte, 2*ChunkBytes))
	if n := testing.AllocsPerRun(100, func() { a.Take().Release() }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestSlabSharesChunksAndReusesThem(t *testing.T) {
	a := NewArena(make([]byte, 2*ChunkBytes))
	s := NewSlab(a)
	text := bytes.Repeat([]byte("0123456789"), 100)
	var copies [][]byte
	var chunks []*Chunk
	for {
		b, c := s.Copy(text)
		if b == nil {
			break
		}
		copies, chunks = append(copies, b), append(chunks, c)
	}
	if want := 2 * (ChunkBytes / len(text)); len(copies) != want {
		t.Errorf("%d copies in two chunks, want %d", len(copies), want)
	}
	for i, b := range copies {
		if !bytes.Equal(b, text) || cap(b) != len(b) {
			t.Fatalf("copy %d differs or can grow into the next", i)
		}
	}
	for _, c := range chunks {
		c.Release()
	}
	if a.Free() != 1 {
		t.Fatalf("%d chunks free, want all but the open one", a.Free())
	}
	for range 2 {
		if b, c := s.Copy(text); &b[0] != &c.Bytes[0] {
			t.Error("the slab did not reuse a chunk without copies")
		} else {
			c.Release()
		}
	}
	s.Close()
	if a.Free() != 2 {
		t.Errorf("%d chunks free after Close, want 2", a.Free())
	}
	if b, _ := s.Copy(make([]byte, ChunkBytes+1)); b != nil {
		t.Error("more than a chunk was copied")
	}
	if b, c := s.Copy(nil); b == nil || c == nil {
		t.Error("an empty copy is not given")
	}
}

func mustPanic(t *testing.T, what string, f func()) {
	t.Helper()
	defer func() {
		if recover() == nil {
			t.Errorf("%s did not panic", what)
		}
	}()
	f()
}

// The slab holds the last reference, and would otherwise begin the chunk again.
func TestAbandonedChunkIsNeverOverwritten(t *testing.T) {
	a := NewArena(make([]byte, 2*ChunkBytes))
	s := NewSlab(a)
	kept, c := s.Copy([]byte("kept"))
	c.Abandon()
	c.Release()
	for range 3 * ChunkBytes / 1000 {
		_, c := s.Copy(make([]byte, 1000))
		c.Release()
	}
	s.Close()
	for c := a.Take(); c != nil; c = a.Take() {
		clear(c.Bytes)
		defer c.Release()
	}
	if string(kept) != "kept" || a.Len() != 2 {
		t.Errorf("the copy has become %q, and the arena has %d chunks", kept, a.Len())
	}
}
