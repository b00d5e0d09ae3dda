package batching

import (
	"iter"
	"maps"
	"math"

	"stampede/internal/replication/admission"
)

// Never is the deadline of a Scheduler that needs no timer.
const Never = math.MaxInt64

// pollSpacing is how long after a batch a poll submits none early. Otherwise the polling goroutine would always be
// sending, and the acknowledgements would wait for it.
const pollSpacing = 100_000

// Config is what a Scheduler must know from the beginning.
type Config struct {
	MaxBytes int  // size of the requests that fit into a message
	Disk     bool // whether commands wait for an fsync

	// Budget limits the commands under way, unless it is nil. Foreign must then return how many of other replicas are.
	Budget  *admission.Budget
	Foreign func() int
}

// Core is what a Scheduler asks of the protocol. See replication.Core.
type Core interface {
	Ready() bool
	HasBacklog() bool
	Allowance() (bytes, until int64)
}

// An Occasion is why Scheduler.Next is called.
type Occasion uint8

const (
	// Added means that requests were added. More may be about to come, so no batch is submitted early. If one could be,
	// the reason is CPU, and the caller must come back with Stepped when other goroutines have had their turn.
	Added Occasion = iota
	// Stepped means that the protocol has got an input, or that the deadline has come.
	Stepped
	// Polled is a call of Stream.Poll. See SetPolling.
	Polled
)

// Scheduler chooses among the batches of all lanes. T is the type of Batch.Data. It is not safe for concurrent use.
type Scheduler[T any] struct {
	config Config
	pools  [numPools]pool[T]

	lanes     [numLaneStates]int   // number of lanes in each state but idle
	busyLanes int                  // their sum
	holds     []*Lane[T]           // the lanes that are held, by the end of their holds
	underWay  map[uint64]*Batch[T] // submitted batches without an answer, by their serial numbers
	ordered   uint64               // last serial number that NoteOrdered has seen
	unused    []*Batch[T]          // batches for reuse
	ready     bool                 // last result of Core.Ready
	yield     yield

	polling  bool  // whether only Polled submits the batches of streams
	polledAt int64 // time at which a poll has last submitted one

	now    int64  // latest time that was told
	reason Reason // last result of Next
	waited [NumReasons]int64
}

// New returns a Scheduler without lanes.
func New[T any](c Config) *Scheduler[T] {
	s := &Scheduler[T]{config: c, underWay: map[uint64]*Batch[T]{}}
	s.pools[streamPool].limited = true
	s.pools[clientPool].limited = true
	return s
}

// SetPolling says whether the program calls Stream.Poll. Then nothing else submits the batches of streams, so that all
// commands between two calls share a batch.
func (s *Scheduler[T]) SetPolling(on bool) { s.polling = on }

// Polling returns the last argument of SetPolling.
func (s *Scheduler[T]) Polling() bool { return s.polling }

// Idle reports whether Next has nothing to do, so that the caller need not read its clock.
func (s *Scheduler[T]) Idle() bool { return s.busyLanes == 0 }

// Next returns the batch that is to be submitted now, or why there is none. The batch stays the next one until
// NoteSubmitted is called. Next must follow each change that a method reports, each answer and each input to the core.
func (s *Scheduler[T]) Next(now int64, core Core, o Occasion) (*Batch[T], Reason) {
	s.advance(now)
	if s.Idle() {
		return nil, None
	}
	s.yield.refresh(core.Allowance())
	lane, reason := s.choose(core, o)
	if lane == nil && s.yield.limited(s.now) && !s.yield.needsCredit() {
		s.yield.beginRound()
		lane, reason = s.choose(core, o)
	}
	if lane != nil || o == Stepped || !s.ready { // Ready takes too long to be asked for each request
		s.ready = core.Ready()
	}
	if lane != nil && s.ready {
		s.reason = None
		return lane.waiting[0], None
	}
	if !s.ready {
		reason = Service
	}
	s.reason = reason
	return nil, reason
}

// choose returns the lane whose first batch is next if the service is ready, or why there is none.
func (s *Scheduler[T]) choose(core Core, o Occasion) (*Lane[T], Reason) {
	reason := None
	for i := range s.pools {
		lane, why := s.chooseIn(&s.pools[i], core, o)
		if lane != nil {
			return lane, None
		}
		reason = lowest(reason, why)
	}
	switch {
	case s.lanes[windowFull] > 0:
		return nil, lowest(reason, Window)
	case s.lanes[resultsFull] > 0:
		return nil, lowest(reason, Results)
	case s.lanes[held] > 0:
		return nil, lowest(reason, Hold)
	}
	return nil, reason
}

// chooseIn is choose for the due and filling lanes of one pool.
func (s *Scheduler[T]) chooseIn(p *pool[T], core Core, o Occasion) (*Lane[T], Reason) {
	lane, reason := p.next(core)
	if lane == nil {
		return nil, reason
	}
	if s.exceeds(p, p.commands+1) {
		return nil, Machine
	}
	if s.yield.limited(s.now) {
		lane = s.firstAdmitted(*p.queue(lane.state))
		if lane == nil {
			return nil, CatchUp
		}
	}
	if reason := s.postpones(lane, o); reason != None {
		return nil, reason
	}
	return lane, None
}

// firstAdmitted returns the first lane of a queue whose batch may be submitted in the present round, or nil.
func (s *Scheduler[T]) firstAdmitted(queue []*Lane[T]) *Lane[T] {
	for _, l := range queue {
		if s.yield.admits(l.kind, l.waiting[0].bytes) {
			return l
		}
	}
	return nil
}

// postpones returns why the first batch of a lane must wait for another occasion, or None.
func (s *Scheduler[T]) postpones(l *Lane[T], o Occasion) Reason {
	early := l.state == filling
	switch {
	case s.polling && l.kind == Stream:
		// One poll may submit the batches of several streams. They have the same time, and need no spacing.
		spaced := s.now == s.polledAt || s.now-s.polledAt >= pollSpacing
		if o != Polled || early && !spaced {
			return Poll
		}
	case early && o != Stepped:
		return CPU
	}
	return None
}

// advance moves the clock to now, and ends the holds that have expired. The time may be a little older than the last one,
// because callers read their clocks before they lock.
func (s *Scheduler[T]) advance(now int64) {
	s.account(now)
	s.expireHolds()
}

// account adds the time up to now to the present reason.
func (s *Scheduler[T]) account(now int64) {
	if now <= s.now {
		return
	}
	blocked := s.lanes[windowFull] > 0 || s.reason == CatchUp || s.reason == Pool || s.reason == Machine
	s.yield.load.pass(now-s.now, blocked, now < s.yield.until+loadPeriod)
	s.waited[s.reason] += now - s.now
	s.now = now
}

// Deadline returns when Next must be called if nothing else happens, or Never.
func (s *Scheduler[T]) Deadline() int64 {
	if s.reason == CatchUp {
		return min(s.holdDeadline(), s.yield.until)
	}
	return s.holdDeadline()
}

// Waited returns for how long requests have waited for a reason, up to now.
func (s *Scheduler[T]) Waited(now int64, r Reason) int64 {
	s.account(now)
	return s.waited[r]
}

// NoteSubmitted notes that the batch that Next has returned was submitted. Serial numbers ascend, and are not 0.
func (s *Scheduler[T]) NoteSubmitted(b *Batch[T], serial uint64) {
	l := b.lane
	b.serial = serial
	s.underWay[serial] = b
	l.waiting = without(l.waiting, b)
	l.pool.batches++
	l.pool.waiting -= b.count
	l.pool.commands += b.count
	s.updatePacing(l.pool)
	l.pool.bytes += b.bytes
	l.underWay += b.weight()
	l.results.underWay += b.count
	if l.state != filling { // an early batch must not keep a full one waiting
		b.inWindow = true
		l.inWindow += b.weight()
	}
	if budget := s.config.Budget; budget != nil {
		budget.NoteSubmitted(s.now, serial)
	}
	s.yield.noteSubmitted(s.now, l.kind, b.bytes)
	if s.polling && l.kind == Stream {
		s.polledAt = s.now
	}
	l.enter(idle) // the other lanes come first
	l.update()
}

// NoteOrdered notes that the batches up to a serial number have crossed the network.
func (s *Scheduler[T]) NoteOrdered(now int64, serial uint64) {
	for s.ordered < serial {
		s.advance(now)
		s.ordered++
		b := s.underWay[s.ordered]
		if b == nil {
			continue
		}
		s.yield.load.noteOrdered(b.bytes)
		s.yield.load.noteLatency(now - b.began)
		if s.config.Disk && b.lane.pool.overlapsSync(b) {
			b.lane.leaveWindow(b)
			b.lane.update()
		}
	}
}

// TakeAnswered is Take for a batch that has its results. It also notes the time, so that waits are counted up to it.
func (s *Scheduler[T]) TakeAnswered(now int64, serial uint64) *Batch[T] {
	s.account(now)
	return s.Take(serial)
}

// Take frees the room of a submitted batch, and returns it. For an unknown serial number it returns nil.
func (s *Scheduler[T]) Take(serial uint64) *Batch[T] {
	b := s.underWay[serial]
	if b == nil {
		return nil
	}
	delete(s.underWay, serial)
	s.yield.load.noteAdded(-b.bytes)
	if serial > s.ordered {
		s.yield.load.noteOrdered(b.bytes)
	}
	l := b.lane
	l.pool.batches--
	l.pool.commands -= b.count
	s.updatePacing(l.pool)
	l.pool.bytes -= b.bytes
	l.underWay -= b.weight()
	l.leaveWindow(b)
	l.update()
	return b
}

// HasUnderWay reports whether a submitted batch has no answer yet.
func (s *Scheduler[T]) HasUnderWay() bool { return len(s.underWay) > 0 }

// UnderWay returns the submitted batches without an answer, in no particular order. The caller may Take them meanwhile.
func (s *Scheduler[T]) UnderWay() iter.Seq[*Batch[T]] { return maps.Values(s.underWay) }

// Due returns the first batches of the lanes in the state due.
func (s *Scheduler[T]) Due() []*Batch[T] {
	var list []*Batch[T]
	for i := range s.pools {
		for _, l := range s.pools[i].due {
			list = append(list, l.waiting[0])
		}
	}
	return list
}
