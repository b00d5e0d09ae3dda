package batching

import "math"

// Kind is the kind of source that a lane has.
type Kind uint8

const (
	Calls   Kind = iota // callers that each wait for one command
	Singles             // callers whose commands each need a batch of their own
	Reads               // callers of Read, whose batches are never full
	Stream              // one program that sends many commands, and takes the results later
	Client              // one connection of an outside client
)

const (
	// windowBatches is the weight of the batches that a lane may have in its window.
	windowBatches = 16
	// maxSingles is the window of a lane of the kind Singles.
	maxSingles = 256
	// MaxUnderWay is the number of batches in a full window, plus the early ones.
	MaxUnderWay = windowBatches + earlyBatches
	// largeBatchBytes is the size of a stream's new batch while a whole window of others waits. It saves entries and
	// acknowledgements, and its commands would wait anyway.
	largeBatchBytes = 4 * BatchBytes
)

// Lane holds the batches of one source until they are submitted.
type Lane[T any] struct {
	scheduler *Scheduler[T]
	pool      *pool[T]
	kind      Kind
	fullBytes int // size of a full batch
	window    int // limit for inWindow

	waiting   []*Batch[T]
	state     laneState
	underWay  int   // weight of the submitted batches without an answer
	inWindow  int   // weight of those that take room in the window
	heldUntil int64 // end of the hold; 0 if there is none
	results   resultLimit
}

// laneState says what the first batch of a lane waits for.
type laneState uint8

const (
	idle        laneState = iota // no request waits
	due                          // the lane itself does not delay the batch
	filling                      // the batch is not full, and can only be submitted early
	held                         // the batch is not full, and more requests are about to come
	windowFull                   // the batch is full, and so is the window
	resultsFull                  // there is no room for the results
	numLaneStates
)

// NewLane returns an empty lane. It needs no closing once it is empty again.
func (s *Scheduler[T]) NewLane(kind Kind) *Lane[T] {
	l := &Lane[T]{
		scheduler: s, pool: &s.pools[kind.pool()], kind: kind,
		fullBytes: min(BatchBytes, s.config.MaxBytes), window: windowBatches,
	}
	switch kind {
	case Singles:
		l.fullBytes = 0
		l.window = maxSingles
	case Reads:
		l.fullBytes = math.MaxInt
	case Stream:
		l.results.limit = firstLimit
	}
	return l
}

// Waiting returns the batches that are not submitted yet, oldest first. The caller must not change the list.
func (l *Lane[T]) Waiting() []*Batch[T] { return l.waiting }

// FullBytes returns the size of a full batch.
func (l *Lane[T]) FullBytes() int { return l.fullBytes }

// Open returns the last batch if it has requests, and room for one of this size. Otherwise it returns nil, and the caller
// must call Begin.
func (l *Lane[T]) Open(size int) *Batch[T] {
	if len(l.waiting) == 0 {
		return nil
	}
	if b := l.waiting[len(l.waiting)-1]; b.count > 0 && b.bytes+size <= b.room {
		return b
	}
	return nil
}

// ExpectsFull reports whether a new batch for a request of this size is likely to become full.
func (l *Lane[T]) ExpectsFull(size int) bool { return len(l.waiting) > 0 || size > l.fullBytes/2 }

// Begin returns an empty batch at the end of the lane, for a request of this size. Batch.Add must follow. If a batch
// without requests waits there, it is used.
func (l *Lane[T]) Begin(now int64, size int) *Batch[T] {
	s := l.scheduler
	s.advance(now)
	var b *Batch[T]
	if n := len(l.waiting); n > 0 && l.waiting[n-1].count == 0 {
		b = l.waiting[n-1]
		l.waiting = l.waiting[:n-1]
	} else if n := len(s.unused); n > 0 {
		b = s.unused[n-1]
		s.unused = s.unused[:n-1]
	} else {
		b = new(Batch[T])
	}
	b.lane = l
	b.began = now
	b.room = l.roomFor(size)
	l.waiting = append(l.waiting, b)
	return b
}

// roomFor returns the capacity in bytes of a new batch whose first request has this size. If a stream's batch is likely
// to become full, that is a multiple of size, because the stream allocates it in advance.
func (l *Lane[T]) roomFor(size int) int {
	room := l.fullBytes
	if l.kind != Stream || !l.ExpectsFull(size) {
		return room
	}
	if len(l.waiting) >= windowBatches && l.results.limit >= largeBatchBytes/size { // otherwise it would be split
		room = min(largeBatchBytes, l.scheduler.config.MaxBytes)
	}
	return max(1, room/size) * size
}

// Clear removes the batches that wait, and returns them.
func (l *Lane[T]) Clear() []*Batch[T] {
	waiting := l.waiting
	for _, b := range waiting {
		l.scheduler.yield.load.noteAdded(-b.bytes)
		l.pool.waiting -= b.count
	}
	l.waiting = nil
	l.update()
	return waiting
}

// classify returns the state that fits the first batch.
func (l *Lane[T]) classify() laneState {
	if len(l.waiting) == 0 {
		return idle
	}
	first := l.waiting[0]
	full := len(l.waiting) > 1 || first.bytes >= l.fullBytes || l.fillsShortBatch(first.count)
	switch {
	case l.results.exhausted():
		return resultsFull
	case !full && l.Held():
		return held
	case l.underWay == 0:
		return due
	case (full || first.closed) && l.inWindow < l.window:
		return due
	case full || first.closed:
		return windowFull
	case first.count == 0: // a client's acknowledgement is not worth an early batch
		return idle
	}
	return filling
}

// update must follow each change of the lane. It reports whether the state has changed.
func (l *Lane[T]) update() (changed bool) {
	state := l.classify()
	if state == l.state {
		return false
	}
	l.enter(state)
	return true
}

// enter changes the state, and puts the lane at the end of the pool's queue for that state.
func (l *Lane[T]) enter(state laneState) {
	s := l.scheduler
	if l.state != idle {
		s.lanes[l.state]--
		s.busyLanes--
	}
	if queue := l.pool.queue(l.state); queue != nil {
		*queue = without(*queue, l)
	}
	l.state = state
	if state != idle {
		s.lanes[state]++
		s.busyLanes++
	}
	if queue := l.pool.queue(state); queue != nil {
		*queue = append(*queue, l)
	}
	if s.Idle() {
		s.reason = None
	}
}

// leaveWindow frees the room that a batch takes in the window, if it takes any.
func (l *Lane[T]) leaveWindow(b *Batch[T]) {
	if b.inWindow {
		b.inWindow = false
		l.inWindow -= b.weight()
	}
}
