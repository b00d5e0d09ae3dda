package replica

import (
	"slices"
	"time"

	"stampede/internal/replication"
)

// Requests that arrive together travel together, as one batch. A lane collects the requests of one source in order: the
// callers of Do, those of Read, one Stream, or one outside client. Its first batch is submitted
//
//   - when the lane has no batch under way, so that a lone caller never waits;
//   - when it is full, and the lane's window has room;
//   - early, that is before either holds, if few batches are under way and the replica waits only for the network.
//
// So the load decides the size of batches. Commands collect while the replica's disk or machine is busy (callers.due),
// and while other goroutines wait for a core (driver.run).
//
// A lane may hold its batch back: see callPlug, earlySpacing, streamWindow.plug and streamWindow.throttle.
//
// The driver's lock guards all of this.

const (
	// batchBytes is the size of a full batch.
	batchBytes = 64 << 10
	// maxBatches is the window of a lane with commands.
	maxBatches = 16
	// diskBytes is the size of the batches under way up to which those that wait for the disks leave the window.
	diskBytes = 4 << 20
	// earlyDepth is the number of batches under way below which a batcher submits another one early.
	earlyDepth = 16
	// earlyBytes is the same limit in bytes. With more under way, larger batches gain more than an early start.
	earlyBytes = batchBytes / 4
	// earlySpacing is how long after a batch Stream.Poll submits none early. Otherwise the polling goroutine would
	// always be sending, and the acknowledgements would wait for it.
	earlySpacing = 100 * time.Microsecond
)

// batch is a number of requests. T holds them, and what their source needs for the answer.
type batch[T any] struct {
	lane         *lane[T]
	count, bytes int
	serial       uint64 // 0 until the batch is submitted
	extra        bool   // whether the batch takes no room in the window: it was submitted early, or has left the window
	pushed       bool   // whether the batch counts as full, because its source has no more to add
	data         T
}

// lane holds the batches of one source until they are submitted.
type lane[T any] struct {
	batcher *batcher[T]
	limit   int // size of a full batch; with 0, each request is a batch by itself
	window  int // weight of the batches that may be under way, beside the extra ones
	submit  func(c *replication.Core, now int64, b *batch[T]) (serial uint64)

	waiting  []*batch[T]
	plugged  bool        // whether more requests are about to come, so that only full batches are submitted
	stopped  bool        // whether no batch is submitted, because there is no room for its results
	underWay int         // weight of the submitted batches without an answer
	extra    int         // weight of those that take no room in the window
	list     *[]*lane[T] // the list of the batcher that has this lane, or nil
}

// batcher shares the room for unanswered batches among lanes, which take turns.
type batcher[T any] struct {
	maxBatches, maxBytes int

	ready    []*lane[T]           // lanes whose first batch waits only for room
	filling  []*lane[T]           // lanes whose first batch could be submitted early
	inFlight map[uint64]*batch[T] // submitted batches without an answer, by their serial number
	bytes    int                  // size of all batches in flight
	unused   []*batch[T]          // batches for reuse
}

// last returns the last batch that waits, or nil.
func (l *lane[T]) last() *batch[T] {
	if len(l.waiting) == 0 {
		return nil
	}
	return l.waiting[len(l.waiting)-1]
}

// open returns the last batch if it has room for a request of this size, or nil.
func (l *lane[T]) open(size int) *batch[T] {
	if b := l.last(); b != nil && (b.count == 0 || b.bytes+size <= l.limit) {
		return b
	}
	return nil
}

// begin appends an empty batch.
func (l *lane[T]) begin(data T) *batch[T] {
	var b *batch[T]
	if r, n := l.batcher, len(l.batcher.unused); n > 0 {
		b, r.unused = r.unused[n-1], r.unused[:n-1]
	} else {
		b = new(batch[T])
	}
	b.lane, b.data = l, data
	l.waiting = append(l.waiting, b)
	return b
}

// weight returns for how many batches b counts in the window. It exceeds 1 only for the large batches of a Stream:
// a single command weighs 1 however long it is, and a batch without requests 0.
func (b *batch[T]) weight() int { return min(b.count, (b.bytes+batchBytes-1)/batchBytes) }

// recycle lets begin reuse a batch that was answered.
func (b *batch[T]) recycle() {
	r := b.lane.batcher
	if *b = (batch[T]{}); len(r.unused) < maxBatches+earlyDepth {
		r.unused = append(r.unused, b)
	}
}

// grow counts further requests of a batch that waits, or fewer ones.
func (b *batch[T]) grow(count, bytes int) {
	b.count, b.bytes = b.count+count, b.bytes+bytes
	if count < 0 && b.count == 0 {
		b.lane.waiting = without(b.lane.waiting, b)
	}
	b.lane.schedule()
}

// clear removes the batches that wait, and returns them.
func (l *lane[T]) clear() (waiting []*batch[T]) {
	waiting, l.waiting = l.waiting, nil
	l.schedule()
	return waiting
}

// unplug makes all batches that wait due.
func (l *lane[T]) unplug() {
	if l.plugged = false; len(l.waiting) > 0 {
		l.last().pushed = true
	}
	l.schedule()
}

// schedule puts the lane into the list that fits its first batch.
func (l *lane[T]) schedule() {
	var list *[]*lane[T]
	if n := len(l.waiting); n > 0 && !l.stopped && (n > 1 || !l.plugged || l.waiting[0].bytes >= l.limit) {
		full := len(l.waiting) > 1 || l.waiting[0].bytes >= l.limit || l.waiting[0].pushed
		if l.underWay == 0 || full && l.underWay-l.extra < l.window {
			list = &l.batcher.ready
		} else if !full && l.waiting[0].count > 0 {
			list = &l.batcher.filling
		}
	}
	l.move(list)
}

func (l *lane[T]) move(list *[]*lane[T]) {
	if list == l.list {
		return
	}
	if l.list != nil {
		*l.list = without(*l.list, l)
	}
	if l.list = list; list != nil {
		*list = append(*list, l)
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

// next returns the lane whose first batch is to be submitted now, or nil.
func (r *batcher[T]) next(early bool) *lane[T] {
	switch {
	case len(r.inFlight) >= r.maxBatches || r.bytes >= r.maxBytes:
	case len(r.ready) > 0:
		return r.ready[0]
	case early && len(r.filling) > 0 && len(r.inFlight) < earlyDepth && r.bytes < earlyBytes:
		return r.filling[0]
	}
	return nil
}

// submit gives the core all batches that are due.
func (r *batcher[T]) submit(c *replication.Core, now int64, early bool) {
	for l := r.next(early); l != nil; l = r.next(early) {
		b := l.waiting[0]
		l.waiting = without(l.waiting, b)
		b.extra = l.list == &r.filling
		b.serial = l.submit(c, now, b)
		if r.inFlight == nil {
			r.inFlight = map[uint64]*batch[T]{}
		}
		r.inFlight[b.serial] = b
		l.move(nil) // the other lanes come first
		r.account(b, 1)
	}
}

// leaveWindow frees the room of a long batch that waits for the disks. So the network carries the batches for the next
// sync during the present one. A larger window would do that too, but would lengthen the queue of a slow network.
func (r *batcher[T]) leaveWindow(serial uint64) {
	b := r.inFlight[serial]
	if b == nil || b.extra || b.bytes < batchBytes/2 || r.bytes >= diskBytes {
		return
	}
	b.extra = true
	b.lane.extra += b.weight()
	b.lane.schedule()
}

// take returns a batch that is no longer under way, or nil if the serial is not one of this batcher.
func (r *batcher[T]) take(serial uint64) *batch[T] {
	b := r.inFlight[serial]
	if b != nil {
		delete(r.inFlight, serial)
		r.account(b, -1)
	}
	return b
}

// account counts a batch as under way. A sign of -1 undoes that.
func (r *batcher[T]) account(b *batch[T], sign int) {
	r.bytes += sign * b.bytes
	b.lane.underWay += sign * b.weight()
	if b.extra {
		b.lane.extra += sign * b.weight()
	}
	b.lane.schedule()
}
