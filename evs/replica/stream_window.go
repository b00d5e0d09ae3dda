package replica

import (
	"fmt"
	"sync"

	"stampede/internal/replication"
	"stampede/internal/replication/batching"
)

// streamWindow holds the commands of a Stream until their results are received. The driver's lock guards it.
//
// Its batches are the same in the log as those of Do. They take effect in order, because the core sends its batches in
// order, also when it repeats them, and a stream abandons all of its batches at once.
type streamWindow struct {
	callers *callers
	lane    *lane
	buffer  replication.Batch      // memory in which the commands of the next batch can collect
	copies  replication.Slab[byte] // memory for the short results that are returned

	// The numbers of the last command that was accepted, that was given to the core, and whose result was taken.
	sent, submitted, received uint64
	// The ends of the list of submitted batches whose results were not all taken. oldest is nil if it is empty.
	oldest, newest *batch

	unanswered uint64 // number of accepted commands that wait for a result
	lost       uint64 // number of those that the end of the stream has left without one
	closing    bool   // whether the stream accepts no more commands, and ends when all are answered
	told       bool   // whether the program has got an error for the lost commands

	sendErr, receiveErr error // what Send and Receive return after the end of the stream; nil before
	room, arrived       condition
	settled             condition // wakes Close when no command is unanswered
}

// shortResult is the length up to which take copies a result.
const shortResult = 512

func (w *streamWindow) init(l *callers, mu *sync.Mutex) {
	w.callers = l
	w.lane = l.batches.NewLane(batching.Stream)
	w.room = newCondition(mu)
	w.arrived = newCondition(mu)
	w.settled = newCondition(mu)
}

func (w *streamWindow) full() bool { return w.sent-w.received >= Window || w.lane.Full() }

// add copies a command into a batch, and reports whether a batch may have become due. If so, it also returns the present
// time. Otherwise that result may be 0, because reading the clock for each command would be too slow.
func (w *streamWindow) add(command []byte, clock *lifetime) (now int64, changed bool) {
	size := len(command) + replication.CommandOverhead
	b := w.lane.Open(size)
	if b == nil {
		now = clock.now()
		b = w.begin(now, size)
	}
	b.Data.body = b.Data.body.Append(command)
	w.sent++
	if w.unanswered == 0 {
		w.callers.streams.busy[w] = struct{}{}
	}
	w.unanswered++
	w.callers.unanswered++
	changed = b.Add(1, size)
	if changed && now == 0 {
		now = clock.now()
	}
	return now, changed
}

// begin begins a batch for a command of this size. If the batch is likely to become full, it gets the memory in which
// it will be logged. Otherwise it collects in w.buffer.
func (w *streamWindow) begin(now int64, size int) *batch {
	expectsFull := w.lane.ExpectsFull(size)
	b := w.lane.Begin(now, size)
	b.Data.stream = w
	if expectsFull {
		b.Data.body = w.callers.newBody(b.Room())
	} else {
		b.Data.body = w.buffer
		w.buffer = nil
	}
	return b
}

// submit gives a batch to the core. If only some of its commands are allowed now, the others become the next batch.
func (w *streamWindow) submit(c *replication.Core, now int64, b *batch) (serial uint64) {
	body := b.Data.body
	if n := b.Allowed(); n < b.Count() {
		first, rest, size := body.Split(n)
		b.Split(size, content{stream: w, body: rest})
		body = first
	}
	if len(body) < max(cap(body), batching.BatchBytes/2)*7/8 { // the log would keep the unused memory, too
		if b.Room() <= w.lane.FullBytes() { // an idle stream keeps the buffer, so it must not be a large one
			w.buffer = body[:0]
		}
		body = append(w.callers.newBody(len(body)-replication.BatchOverhead), body...)
	}
	if w.oldest == nil {
		w.oldest = b
	} else {
		w.newest.Data.next = b
	}
	w.newest = b
	w.submitted += uint64(b.Count())
	b.Data.body = nil
	return c.Submit(now, body)
}

// answer stores the results of a batch. After a state transfer, batches can be answered out of order.
func (w *streamWindow) answer(now int64, b *batch, results [][]byte) {
	if w.sendErr != nil {
		return
	}
	l := w.callers
	b.Data.results = results
	b.NoteResults(results)
	w.settle(uint64(b.Count()))
	l.countResults(b.Count(), now-b.Began())
	if w.arrived.waiting > 0 {
		if l.waiter != nil {
			l.waiter.blocked.Store(true)
		}
		w.lane.Hold(now, b.Count()) // Stream.receive releases the lane when it finds no further result
	}
	w.arrived.broadcast()
	w.offerRoom()
}

// settle notes that so many commands no longer wait for a result.
func (w *streamWindow) settle(commands uint64) {
	w.callers.unanswered -= int(commands)
	w.unanswered -= commands
	if w.unanswered == 0 {
		delete(w.callers.streams.busy, w)
		w.settled.broadcast()
	}
}

func (w *streamWindow) offerRoom() {
	if !w.full() {
		w.room.broadcast()
	}
}

func (w *streamWindow) hasResult() bool { return w.oldest != nil && w.oldest.Data.results != nil }

// take fills results with the next ones that have arrived, and returns their number. It reports whether a batch may
// have become due.
func (w *streamWindow) take(results []Result) (n int, changed bool) {
	bytes := 0
	for ; n < len(results) && w.hasResult(); n++ {
		b := w.oldest
		data := b.Data.results[0]
		if len(data) > 0 && len(data) <= shortResult {
			data = w.copies.Clone(data, replication.SmallBlock)
		}
		w.received++
		bytes += len(data)
		results[n] = Result{Number: w.received, Data: data}
		b.Data.results = b.Data.results[1:]
		if len(b.Data.results) == 0 {
			w.oldest = b.Data.next
			b.Recycle()
		}
	}
	w.offerRoom()
	return n, w.lane.NoteReceived(n, bytes)
}

// end drops the commands that were not submitted, and abandons the unanswered ones. Those keep their room until the core
// has answered or dropped them. From now on Send returns refusal. So does Receive after the last result, unless a
// submitted command is unanswered: then it returns ErrUnknown, with the text of cause.
func (w *streamWindow) end(core *replication.Core, cause, refusal error) {
	if w.sendErr != nil {
		return
	}
	w.sendErr, w.receiveErr = refusal, refusal
	for b := w.oldest; b != nil; b = b.Data.next {
		if b.Data.results == nil {
			core.Abandon(b.Serial())
			w.receiveErr = fmt.Errorf("%w: commands up to number %d were submitted: %v", ErrUnknown, w.submitted, cause)
		}
	}
	w.lost = w.unanswered
	w.settle(w.lost)
	w.callers.streams.untold += w.lost
	w.callers.ended.errors.Add(w.lost)
	w.lane.Clear()
	w.room.broadcast()
	w.arrived.broadcast()
}
