package daemon

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"stampede/internal/ipc/ipcio"
)

func TestBurstsReuseSlabsAndReturnTheRest(t *testing.T) {
	obtained := 0
	p := blockPool{obtain: func(n int) ([]byte, error) {
		obtained++
		return ipcio.Map(n)
	}}
	burst := func(slabs int) {
		blocks := make([]*block, slabs*blocksPerSlab)
		for i := range blocks {
			blocks[i], _ = p.take()
		}
		for _, b := range blocks {
			p.put(b)
		}
	}
	for range 3 {
		burst(maxSpareSlabs)
	}
	if obtained != maxSpareSlabs {
		t.Errorf("three bursts have obtained %d slabs, want %d", obtained, maxSpareSlabs)
	}
	burst(2 * maxSpareSlabs)
	if kept := len(p.slabs) + len(p.spare); kept != maxSpareSlabs {
		t.Errorf("%d slabs are kept after a long burst, want %d", kept, maxSpareSlabs)
	}
}

// Each queue gets just the bytes that its transport has not taken, and the blocks have none that all have taken.
func TestOnlyUntakenBytesAreStored(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	r := rand.New(random)
	m := clientMemory{limit: 1 << 20}
	for range 200 {
		parts := make([][]byte, 1+r.IntN(4))
		for i := range parts {
			parts[i] = make([]byte, 1+r.IntN(8))
			random.Read(parts[i])
		}
		whole := slices.Concat(parts...)
		list, longest := make([]unserved, 1+r.IntN(3)), 0
		for i := range list {
			q := &queue{maxBytes: 8, onFailure: func(error) {}, account: m.open(1, nil)}
			list[i] = unserved{queue: q, taken: r.IntN(len(whole))}
			longest = max(longest, len(whole)-list[i].taken)
		}
		storeOnce(parts, list)
		if !bytes.Equal(slices.Concat(parts...), whole) {
			t.Fatal("the parts have changed, which other owners still need")
		}
		if stored := m.newest[1].filled; stored != longest {
			t.Fatalf("%d bytes are stored, want %d", stored, longest)
		}
		for _, q := range list {
			var got []byte
			for _, p := range q.pieces {
				got = append(got, p.bytes...)
			}
			if !bytes.Equal(got, whole[q.taken:]) {
				t.Fatalf("after %d bytes of %x, the queue has %x", q.taken, parts, got)
			}
		}
		for _, q := range list {
			q.abandon()
		}
	}
}
