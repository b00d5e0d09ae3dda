package offheap

import (
	"testing"

	"stampede/batch"
)

// Memory is divided for processors with other settings, and joined again, in whatever order they end.
func TestMappings(t *testing.T) {
	const size = 12 * batch.ChunkBytes
	var m mappings
	take := func(n int) []byte {
		b, err := m.take(n)
		if err != nil || len(b) != n || cap(b) != n {
			t.Fatalf("%d bytes: %d, %d, %v", n, len(b), cap(b), err)
		}
		return b
	}
	m.leave(take(size))
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		parts := [][]byte{take(size / 4), take(size/2 - 1), take(size / 4)}
		for i, b := range parts {
			for j := range b {
				b[j] = byte(i)
			}
		}
		for i, b := range parts {
			if b[0] != byte(i) || b[len(b)-1] != byte(i) {
				t.Error("two parts have the same memory")
			}
		}
		for _, i := range order {
			m.leave(parts[i])
		}
		m.leave(take(size))
		if len(m.all) != 1 || len(m.free) != 1 || len(m.used) != 0 {
			t.Fatalf("given back in the order %v: %d mappings, %d free parts, %d in use", order, len(m.all), len(m.free), len(m.used))
		}
	}
}

// TestForgottenMemory: when processors are unreachable, their memory is used again, even if the program makes no other garbage.
func TestForgottenMemory(t *testing.T) {
	const each, n = collectAfter / 4, 40
	before := len(mapped.all)
	for range n {
		if _, err := AllocFor(new([2]int), each); err != nil {
			t.Fatal(err)
		}
	}
	if more := len(mapped.all) - before; more > n/2 {
		t.Errorf("%d mappings for %d owners, one after the other", more, n)
	}
}
