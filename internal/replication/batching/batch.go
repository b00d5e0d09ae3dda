package batching

import "slices"

// BatchBytes is the size of a full batch, unless messages must be shorter.
const BatchBytes = 64 << 10

// Batch is a number of requests that are submitted together.
type Batch[T any] struct {
	// Data holds the requests, and what their source needs for the answer.
	Data T

	lane         *Lane[T]
	count, bytes int
	room         int    // size up to which the batch takes further requests
	began        int64  // time of the first request
	serial       uint64 // 0 until the batch is submitted
	closed       bool   // whether the batch counts as full, because its source has no more to add
	inWindow     bool   // whether the batch takes room in the window of its lane
}

// Kind returns the kind of the batch's lane.
func (b *Batch[T]) Kind() Kind { return b.lane.kind }

// Count returns the number of requests.
func (b *Batch[T]) Count() int { return b.count }

// Bytes returns the size of the requests.
func (b *Batch[T]) Bytes() int { return b.bytes }

// Room returns the size up to which the batch takes further requests.
func (b *Batch[T]) Room() int { return b.room }

// Began returns the time of the first request.
func (b *Batch[T]) Began() int64 { return b.began }

// Serial returns the number under which the batch was submitted, or 0 while it waits.
func (b *Batch[T]) Serial() uint64 { return b.serial }

// weight returns for how many batches b counts in the window. It exceeds 1 only for the large batches of a stream:
// a single command weighs 1 however long it is, and a batch without requests 0.
func (b *Batch[T]) weight() int { return min(b.count, (b.bytes+BatchBytes-1)/BatchBytes) }

// Add counts further requests of a batch that waits. It reports whether that may change the result of Scheduler.Next.
func (b *Batch[T]) Add(count, bytes int) (changed bool) {
	l := b.lane
	first := b.count == 0
	fills := b.bytes < l.fullBytes && b.bytes+bytes >= l.fullBytes
	b.count += count
	b.bytes += bytes
	l.pool.waiting += count
	fills = fills || l.state == filling && l.fillsShortBatch(b.count)
	l.results.noteAdded(count, bytes)
	l.scheduler.yield.load.noteAdded(bytes)
	return (first || fills || l.state == resultsFull) && l.update()
}

// Withdraw takes one call out of a batch that waits. The batch is gone with its last request.
func (b *Batch[T]) Withdraw(now int64, bytes int) {
	b.lane.scheduler.account(now)
	if b.count == 1 {
		b.lane.waiting = without(b.lane.waiting, b)
	}
	b.count--
	b.lane.pool.waiting--
	b.bytes -= bytes
	b.lane.scheduler.yield.load.noteAdded(-bytes)
	b.lane.update()
}

// Allowed returns how many requests may be submitted of a batch that Scheduler.Next has returned. If that is not all
// of them, the caller must call Split.
func (b *Batch[T]) Allowed() int {
	l := b.lane
	n := min(b.count, l.results.room())
	if l.fillsShortBatch(n) {
		return l.scheduler.config.Budget.Batch()
	}
	return n
}

// Split leaves the allowed requests in b, which have this size. It returns the others, as the next batch of the lane.
func (b *Batch[T]) Split(bytes int, others T) *Batch[T] {
	rest := *b
	b.count = b.Allowed()
	b.bytes = bytes
	rest.Data = others
	rest.count -= b.count
	rest.bytes -= b.bytes
	b.lane.waiting = slices.Insert(b.lane.waiting, 1, &rest)
	return &rest
}

// Recycle lets Lane.Begin reuse a batch that Scheduler.Take has returned.
func (b *Batch[T]) Recycle() {
	s := b.lane.scheduler
	*b = Batch[T]{}
	if len(s.unused) < MaxUnderWay {
		s.unused = append(s.unused, b)
	}
}

// without removes an element that list has.
func without[T any](list []*T, x *T) []*T {
	i := slices.Index(list, x)
	if i == 0 && len(list) > 1 { // the head of a queue, which may be long
		list[0] = nil
		return list[1:]
	}
	return slices.Delete(list, i, i+1)
}
