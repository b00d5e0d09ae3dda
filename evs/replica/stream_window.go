package replica

import (
	"fmt"
	"sync"
	"time"

	"stampede/internal/replication"
)

// streamWindow holds the commands of a Stream until their results are received. The driver's lock guards it.
//
// Its batches are the same in the log as those of Do. They take effect in order, because the core sends its batches in
// order, also when it repeats them, and a stream abandons all of its batches at once.
type streamWindow struct {
	callers *callers
	lane    lane[streamPart]
	buffer  replication.Batch      // memory in which the commands of the next batch can collect
	copies  replication.Slab[byte] // memory for the short results that are returned

	// The numbers of the last command that was accepted, that was given to the core, and whose result was taken.
	sent, submitted, received uint64
	// The ends of the list of submitted batches whose results were not all taken. oldest is nil if it is empty.
	oldest, newest *batch[streamPart]

	bytes               int         // size of the unanswered commands
	resultBytes         int         // size of the results that were not taken
	underWay, limit     int         // number of submitted commands without an answer, and how many there may be
	sendErr, receiveErr error       // what Send and Receive return after the end of the stream; nil before
	plugTimer           *time.Timer // limits how long the lane is plugged; nil if the replica has no disk
	room, arrived       condition
}

// streamPart is the content of a batch of a Stream.
type streamPart struct {
	window  *streamWindow
	body    replication.Batch // encoded commands; nil once they are submitted
	room    int               // size of the commands that the batch can take
	began   int64             // time at which the first command was sent
	results [][]byte          // results that were not taken yet; nil until the batch is answered
	next    *batch[streamPart]
}

const (
	// maxStreamBytes is the size of the unanswered commands at which Send blocks. It also limits their results.
	maxStreamBytes = 16 << 20
	// largeBatchBytes is the size of a new batch while maxBatches others wait to be submitted. It saves entries and
	// acknowledgements, and its commands would wait anyway.
	largeBatchBytes = 4 * batchBytes
	// shortResult is the length up to which take copies a result.
	shortResult = 512
)

func (w *streamWindow) init(l *callers, mu *sync.Mutex) {
	w.callers, w.room, w.arrived, w.limit = l, newCondition(mu), newCondition(mu), firstLimit
	w.lane = lane[streamPart]{batcher: &l.streamed, limit: l.batchLimit(), window: maxBatches, submit: w.submit}
}

func (w *streamWindow) full() bool { return w.sent-w.received >= Window || w.bytes >= maxStreamBytes }

// add copies a command into a batch. It reports whether a batch may have become due.
func (w *streamWindow) add(command []byte, clock *lifetime) bool {
	size := len(command) + replication.CommandOverhead
	b := w.lane.last()
	if b == nil || b.bytes+size > b.data.room {
		b = w.begin(size, clock.now())
	}
	b.data.body = b.data.body.Append(command)
	b.grow(1, size)
	w.sent, w.bytes = w.sent+1, w.bytes+size
	w.callers.unanswered++
	return w.lane.stopped && w.throttle() || b.count == 1 || b.bytes >= w.lane.limit
}

// begin begins a batch for a command of this size. If the batch is likely to become full, it gets the memory in which
// it will be logged, with room for a whole number of such commands. Otherwise it collects in w.buffer.
func (w *streamWindow) begin(size int, now int64) *batch[streamPart] {
	part := streamPart{window: w, room: w.lane.limit, began: now}
	if len(w.lane.waiting) > 0 || size > w.lane.limit/2 {
		if len(w.lane.waiting) >= maxBatches && w.limit >= largeBatchBytes/size { // otherwise submit would split it
			part.room = min(largeBatchBytes, w.callers.longest)
		}
		part.room = max(1, part.room/size) * size
		part.body = w.callers.newBody(part.room)
	} else {
		part.body = w.buffer
		w.buffer = nil
	}
	return w.lane.begin(part)
}

// submit gives a batch to the core, or as much of it as the limit allows.
func (w *streamWindow) submit(c *replication.Core, now int64, b *batch[streamPart]) (serial uint64) {
	if room := w.limit - w.underWay; b.count > room {
		w.split(b, room)
	}
	w.underWay += b.count
	w.throttle()
	body := b.data.body
	if len(body) < max(cap(body), batchBytes/2)*7/8 { // the log would keep the unused memory, too
		if b.data.room <= w.lane.limit { // an idle stream keeps the buffer, so it must not be a large one
			w.buffer = body[:0]
		}
		body = append(w.callers.newBody(len(body)-replication.BatchOverhead), body...)
	}
	if w.oldest == nil {
		w.oldest = b
	} else {
		w.newest.data.next = b
	}
	w.newest, w.submitted, b.data.body = b, w.submitted+uint64(b.count), nil
	return c.Submit(now, body)
}

// answer stores the results of a batch. After a state transfer, batches can be answered out of order.
func (w *streamWindow) answer(now int64, b *batch[streamPart], results [][]byte) {
	if w.sendErr != nil {
		return
	}
	l := w.callers
	b.data.results, w.bytes, l.unanswered = results, w.bytes-b.bytes, l.unanswered-b.count
	w.underWay -= b.count
	w.adaptLimit(results)
	w.throttle()
	l.countResults(b.count, now-b.data.began)
	if l.waiter != nil && w.arrived.waiting > 0 {
		l.waiter.blocked.Store(true)
	}
	if b.count > 1 && w.arrived.waiting > 0 {
		w.plug()
	}
	w.arrived.broadcast()
	w.offerRoom()
}

func (w *streamWindow) offerRoom() {
	if !w.full() {
		w.room.broadcast()
	}
}

func (w *streamWindow) hasResult() bool { return w.oldest != nil && w.oldest.data.results != nil }

// take fills results with the next ones that have arrived, and returns their number.
func (w *streamWindow) take(results []Result) (n int) {
	for ; n < len(results) && w.hasResult(); n++ {
		b := w.oldest
		data := b.data.results[0]
		if len(data) > 0 && len(data) <= shortResult {
			data = w.copies.Clone(data, replication.SmallBlock)
		}
		w.received, w.resultBytes = w.received+1, w.resultBytes-len(data)
		results[n] = Result{Number: w.received, Data: data}
		if b.data.results = b.data.results[1:]; len(b.data.results) == 0 {
			w.oldest = b.data.next
			b.recycle()
		}
	}
	w.offerRoom()
	return n
}

// end drops the commands that were not submitted, and abandons the unanswered ones. Those keep their room until the core
// has answered or dropped them. From now on Send returns refusal. So does Receive after the last result, unless a
// submitted command is unanswered: then it returns ErrUnknown, with the text of cause.
func (w *streamWindow) end(core *replication.Core, cause, refusal error) {
	if w.sendErr != nil {
		return
	}
	w.sendErr, w.receiveErr = refusal, refusal
	failed := w.sent - w.submitted
	for b := w.oldest; b != nil; b = b.data.next {
		if b.data.results == nil {
			core.Abandon(b.serial)
			failed += uint64(b.count)
			w.receiveErr = fmt.Errorf("%w: commands up to number %d were submitted: %v", ErrUnknown, w.submitted, cause)
		}
	}
	w.callers.unanswered -= int(failed)
	w.callers.ended.errors.Add(failed)
	w.lane.clear()
	w.room.broadcast()
	w.arrived.broadcast()
}
