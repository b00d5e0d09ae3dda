// Package offheap allocates the memory of processors outside the Go heap. Memory that is free is used
// again and never unmapped: reading a payload that was kept for too long must not crash the program.
package offheap

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"strconv"
	"sync"

	"stampede/batch"
	"stampede/sock"
)

// Alloc returns n bytes, which must be passed to Free once.
func Alloc(n int) ([]byte, error) { return mapped.take(n) }

// Free makes the result of Alloc available again.
func Free(b []byte) { mapped.leave(b) }

// AllocFor returns n bytes, which are freed when owner is garbage collected.
func AllocFor[T any](owner *T, n int) ([]byte, error) {
	b, err := Alloc(n)
	if err == nil {
		runtime.AddCleanup(owner, Free, b)
	}
	return b, err
}

var mapped mappings // allocator of the memory outside the Go heap, shared by all processors of this program

// mappings has the memory that was mapped.
type mappings struct {
	mu    sync.Mutex
	all   [][]byte
	free  []part         // unused ranges of the mapped memory, sorted by mapping and offset; no two are adjacent
	taken int            // bytes allocated since this allocator last forced a garbage collection
	used  map[*byte]part // allocated ranges of the mapped memory, by the address of their first byte
}

// part is a part of a mapping: all[mapping][start:end].
type part struct{ mapping, start, end int }

func (p part) len() int { return p.end - p.start }

// collectAfter is how many bytes may be taken without a garbage collection if none are free.
const collectAfter = strconv.IntSize / 32 << 29

var errCollect = errors.New("evs: much memory may wait for the garbage collector")

// take returns n bytes. The garbage collector does not know how much memory waits for it. So take
// calls it after every collectAfter bytes, and when the system refuses more.
func (m *mappings) take(n int) ([]byte, error) {
	b, err := m.tryTake(n, false)
	for i := 0; err != nil && i < 10; i++ {
		runtime.GC()
		runtime.Gosched() // to the cleanups
		b, err = m.tryTake(n, true)
	}
	return b, err
}

// tryTake returns n bytes of the smallest free part that is large enough, or maps them. collected: the
// garbage collector has just run.
func (m *mappings) tryTake(n int, collected bool) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if collected {
		m.taken = 0
	}
	size := (n + batch.ChunkBytes - 1) &^ (batch.ChunkBytes - 1)
	best := -1
	for i, f := range m.free {
		if f.len() >= size && (best < 0 || f.len() < m.free[best].len()) {
			best = i
		}
	}
	if best < 0 {
		if m.taken > collectAfter {
			return nil, errCollect
		}
		b, err := sock.Map(size)
		if err != nil {
			return nil, err
		}
		best = len(m.free)
		m.free = append(m.free, part{len(m.all), 0, size})
		m.all = append(m.all, b)
	}
	m.taken += size
	p := m.free[best]
	p.end = p.start + size
	if m.free[best].start = p.end; m.free[best].len() == 0 {
		m.free = slices.Delete(m.free, best, best+1)
	}
	b := m.all[p.mapping][p.start:][:n:n]
	if m.used == nil {
		m.used = map[*byte]part{}
	}
	m.used[&b[0]] = p
	return b, nil
}

// leave makes memory free again.
func (m *mappings) leave(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.used[&b[0]]
	delete(m.used, &b[0])
	i, _ := slices.BinarySearchFunc(m.free, p, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.mapping, b.mapping), cmp.Compare(a.start, b.start))
	})
	if i < len(m.free) && m.free[i].mapping == p.mapping && m.free[i].start == p.end {
		p.end = m.free[i].end
		m.free = slices.Delete(m.free, i, i+1)
	}
	if i > 0 && m.free[i-1].mapping == p.mapping && m.free[i-1].end == p.start {
		m.free[i-1].end = p.end
		return
	}
	m.free = slices.Insert(m.free, i, p)
}
