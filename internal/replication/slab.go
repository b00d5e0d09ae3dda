package replication

import "slices"

// Slab divides blocks of memory into short slices, which so share one allocation. It never reuses memory: the garbage
// collector frees a block with the last of its slices. So the slices of a Slab should live about equally long.
type Slab[T any] struct{ free []T }

// Make returns an empty slice with capacity n. If that is short, it is part of a block with the given length.
func (s *Slab[T]) Make(n, block int) []T {
	if n == 0 || n > block/8 {
		return make([]T, 0, n)
	}
	if n > len(s.free) {
		s.free = make([]T, block)
	}
	part := s.free[:0:n]
	s.free = s.free[n:]
	return part
}

// Clone is like slices.Clone, with memory from Make.
func (s *Slab[T]) Clone(list []T, block int) []T {
	if len(list) == 0 || len(list) > block/8 {
		return slices.Clone(list)
	}
	return append(s.Make(len(list), block), list...)
}

// Lengths of blocks, in bytes.
const (
	LogBlock   = 16 << 10 // for the bodies of log entries
	SmallBlock = 4 << 10  // for results, and the heads of messages
)

// dequeue removes the first element of a queue. A short queue moves down, so that it keeps its memory.
func dequeue[T any](queue []T) []T {
	if len(queue) <= 32 {
		return slices.Delete(queue, 0, 1)
	}
	return queue[1:]
}
