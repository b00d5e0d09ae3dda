package agenda

import (
	"iter"
	"math"
)

// Queue holds values, such as datagrams in flight, until they are due. The earliest comes first; of those at the
// same time, the one that was added first. The zero value is an empty queue.
//
// It is a binary heap of its own because container/heap makes the simulator a tenth slower.
type Queue[T any] struct {
	heap  []entry[T]
	added uint64 // number of values that were ever added to the queue
}

type entry[T any] struct {
	key
	value T
}

// key is the place of an entry in the order of a queue.
type key struct {
	at  int64  // simulated time at which the queued value is due
	seq uint64 // order in which the value was queued, from 1; breaks ties between values with the same time
}

func (x key) before(y key) bool { return x.at < y.at || x.at == y.at && x.seq < y.seq }

// Add adds a value that is due at the given time.
func (q *Queue[T]) Add(time int64, value T) {
	q.added++
	q.heap = append(q.heap, entry[T]{})
	q.fill(len(q.heap)-1, entry[T]{key{time, q.added}, value})
}

// Earliest returns the time at which the first value is due, or math.MaxInt64 if the queue is empty.
func (q *Queue[T]) Earliest() int64 {
	if len(q.heap) == 0 {
		return math.MaxInt64
	}
	return q.heap[0].at
}

// TakeDue iterates over the values that are due by the time now, with their times, and removes each before it yields it.
func (q *Queue[T]) TakeDue(now int64) iter.Seq2[int64, T] {
	return func(yield func(int64, T) bool) {
		for q.hasDue(now) {
			if e := q.remove(); !yield(e.at, e.value) {
				return
			}
		}
	}
}

func (q *Queue[T]) hasDue(now int64) bool { return len(q.heap) > 0 && q.heap[0].at <= now }

// fill puts an entry into the empty leaf i of the heap, or as far above it as the order demands.
func (q *Queue[T]) fill(i int, e entry[T]) {
	h := q.heap
	for ; i > 0 && e.before(h[(i-1)/2].key); i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i] = e
}

// remove removes and returns the first entry. The gap moves down to a leaf, and the last entry fills it.
func (q *Queue[T]) remove() entry[T] {
	h := q.heap
	first, last, gap := h[0], len(h)-1, 0
	for child := 1; child < last; child = 2*gap + 1 {
		if child+1 < last && h[child+1].before(h[child].key) {
			child++
		}
		h[gap], gap = h[child], child
	}
	q.fill(gap, h[last])
	h[last] = entry[T]{}
	q.heap = h[:last]
	return first
}
