package replica

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"stampede/internal/replication"
	"stampede/internal/replication/admission"
	"stampede/internal/replication/batching"
	"stampede/perf"
)

// callers holds the commands and reads that wait for an answer. Package batching decides when they are submitted.
type callers struct {
	longest int       // length of the longest command that fits into a message
	waiter  *waiter   // nil without Options.Spin
	idle    sync.Pool // unused *call values; not global, because package synctest forbids sharing channels between tests
	ended   ended
	waking  atomic.Int64 // number of answered calls and cohorts for which lanes are held: see callers_hold.go

	// openReads is the cohort of the batch of reads that is not submitted yet, or nil. It changes only under the driver's lock.
	openReads atomic.Pointer[cohort]

	// The driver's lock guards the rest.
	budget     *admission.Budget
	queue      admission.Queue[*call] // calls that are in no batch yet
	batches    *scheduler             // for all commands
	questions  *scheduler             // for the reads, which the core numbers separately
	commands   *lane                  // calls of Do
	singles    *lane                  // calls that need a batch of their own, such as DoAs
	reads      *lane                  // calls of Read
	times      perf.Histogram         // latency of commands from call to result, in ns
	unanswered int                    // number of commands in open Streams that have no result yet
	streams    openStreams
	bodies     replication.Slab[byte] // memory for the log entries that this replica submits
	list       []*call                // memory for the calls of the next batch

	severalWriters bool // whether more than one command waited when the last one was answered
	readersWaking  bool // whether waking may count readers
}

type (
	scheduler = batching.Scheduler[content]
	lane      = batching.Lane[content]
	batch     = batching.Batch[content]
)

// content is what a batch holds. The kind of the batch decides which fields are used.
type content struct {
	// For calls:
	calls   []*call
	waiting int     // number of them whose callers still wait
	cohort  *cohort // the callers who wait together; nil in a short batch

	// For a Stream and for a pipeline:
	body    replication.Batch // encoded commands; nil once they are submitted
	results [][]byte          // results that were not taken yet; nil until the batch is answered

	// For a Stream:
	stream *streamWindow
	next   *batch // the stream's next submitted batch

	// For a pipeline:
	pipeline *pipeline
	first    uint64 // sequence number of the first command
	done     bool   // whether the batch is answered
	err      error
}

// pending returns how many callers wait for a batch of calls.
func (b *content) pending() int {
	if b.cohort == nil {
		return b.waiting
	}
	return b.waiting + int(b.cohort.readers.Load())
}

// request is what a caller asks for.
type request struct {
	command        []byte
	kind           callKind
	client, number uint64                  // ID of the client and its sequence number for the command; 0 except in calls of DoAs
	session        *replication.SessionKey // key of the outside client's session that the call opens or retires; nil for other calls
	identity       string                  // of the session that the call opens
}

// call is a call of Do, DoAs, NewClient or Read. It is never copied to a stack: the stacks of a thousand callers do
// not stay in the CPU's caches, so each byte of them costs time.
type call struct {
	request
	ticket admission.Ticket[*call]
	batch  *batch
	done   chan struct{} // gets one value when the call has its result or error, unless it is in a cohort
	cohort *cohort
	result []byte
	err    error
	copies replication.Slab[byte] // memory for the results that this value returns in successive calls

	holdsLane bool // whether the call counts in callers.waking
}

type callKind uint8

const (
	do callKind = iota
	doAs
	newClient
	stopAll
	openSession
	retireSession
	read
)

// isAnswered reports whether the call has its result or error, and empties done. The caller holds the driver's lock.
func (c *call) isAnswered() bool {
	select {
	case <-c.done:
		return true
	default:
		return c.cohort != nil && c.cohort.answered.Load()
	}
}

// reset prepares a call that has returned for its next use.
func (c *call) reset() {
	done := c.done
	copies := c.copies
	*c = call{}
	c.done = done
	c.copies = copies
}

// size returns the room that a call takes in its batch.
func (c *call) size() int { return len(c.command) + replication.CommandOverhead }

func (l *callers) init(messageBytes int, disk bool, foreign func() int) {
	l.longest = messageBytes - replication.MessageOverhead - replication.BatchOverhead - replication.CommandOverhead
	l.idle.New = func() any { return &call{done: make(chan struct{}, 1)} }
	l.streams.busy = map[*streamWindow]struct{}{}
	l.budget = admission.NewBudget()
	l.batches = batching.New[content](batching.Config{MaxBytes: l.longest, Disk: disk, Budget: l.budget, Foreign: foreign})
	l.questions = batching.New[content](batching.Config{Disk: disk})
	l.commands = l.batches.NewLane(batching.Calls)
	l.singles = l.batches.NewLane(batching.Singles)
	l.reads = l.questions.NewLane(batching.Reads)
}

// newBody returns an empty Batch with room for commands of this size.
func (l *callers) newBody(size int) replication.Batch {
	return l.bodies.Make(replication.BatchOverhead+size+replication.NoteOverhead, replication.LogBlock)
}

// checkLength returns ErrTooLarge if a command does not fit into a message.
func (l *callers) checkLength(command []byte) error {
	if n := len(command); n > l.longest {
		return fmt.Errorf("replica: %w: the command has %d bytes, and can have %d; "+
			"see Limits.MaxMessageBytes of the processors", ErrTooLarge, n, l.longest)
	}
	return nil
}

// pending returns how many commands and reads wait for an answer.
func (l *callers) pending() (n int) {
	for _, b := range slices.Concat(l.commands.Waiting(), l.singles.Waiting(), l.reads.Waiting()) {
		n += b.Data.pending()
	}
	for b := range l.batches.UnderWay() {
		if b.Kind() == batching.Client {
			n += b.Count()
		} else {
			n += b.Data.waiting
		}
	}
	for b := range l.questions.UnderWay() {
		n += b.Data.pending()
	}
	return n + l.unanswered + l.queue.Len()
}

// any reports whether something that was submitted waits for an answer.
func (l *callers) any() bool { return l.batches.HasUnderWay() || l.questions.HasUnderWay() }

// add puts a call into a batch.
func (l *callers) add(c *call) {
	lane := l.singles
	switch c.kind {
	case do:
		lane = l.commands
	case read:
		lane = l.reads
	}
	b := lane.Open(c.size())
	if b == nil {
		b = lane.Begin(c.ticket.Began, c.size())
		b.Data.calls = l.list
		l.list = nil
	}
	c.batch = b
	b.Data.calls = append(b.Data.calls, c)
	b.Data.waiting++
	b.Add(1, c.size())
	l.releaseIfAwake()
}

// deadline returns when submit must be called if nothing else happens.
func (l *callers) deadline() int64 { return min(l.batches.Deadline(), l.holdDeadline()) }

// waits reports whether requests wait to be submitted. If none do, there is no need to call due or submit.
func (l *callers) waits() bool { return !l.batches.Idle() || !l.questions.Idle() || l.queue.Len() > 0 }

// due reports whether there is a batch to submit now. If there is none, soon reports whether a batch only waits for other
// goroutines to run and add their requests to it.
func (l *callers) due(c *replication.Core, now int64, o batching.Occasion) (yes, soon bool) {
	for _, s := range [...]*scheduler{l.batches, l.questions} {
		if s.Idle() {
			continue
		}
		b, reason := s.Next(now, c, o)
		if b != nil {
			return true, false
		}
		soon = soon || reason == batching.CPU
	}
	return false, soon
}

// submit gives the core all batches that are due, and reports whether there were any.
func (l *callers) submit(c *replication.Core, now int64, o batching.Occasion) (some bool) {
	l.admit(now)
	for _, s := range [...]*scheduler{l.questions, l.batches} {
		for !s.Idle() {
			b, _ := s.Next(now, c, o)
			if b == nil {
				break
			}
			s.NoteSubmitted(b, l.submitBatch(c, now, b))
			l.admit(now)
			some = true
		}
	}
	return some
}

func (l *callers) submitBatch(c *replication.Core, now int64, b *batch) (serial uint64) {
	switch b.Kind() {
	case batching.Stream:
		return b.Data.stream.submit(c, now, b)
	case batching.Client:
		return b.Data.pipeline.submit(c, now, b)
	}
	return l.submitCalls(c, now, b)
}

// submitCalls gives a batch of calls to the core.
func (l *callers) submitCalls(core *replication.Core, now int64, b *batch) (serial uint64) {
	first := b.Data.calls[0]
	switch first.kind {
	case read:
		l.openReads.Store(nil) // The replies to this question may lack commands that a later read must see.
		return core.Read(now)
	case newClient:
		return core.SubmitNewClient(now)
	case stopAll:
		return core.SubmitStop(now)
	case openSession:
		return core.SubmitOpen(now, first.session.Secret, first.identity)
	case retireSession:
		return core.SubmitRetire(now, *first.session)
	}
	l.splitCalls(b)
	body := l.newBody(b.Bytes())
	for _, c := range b.Data.calls {
		body, c.command = body.Append(c.command), nil
	}
	return core.SubmitFor(now, first.client, first.number, body)
}

// answer gives the callers the results of their batches. It returns a pipeline whose writeNow must be called, or nil.
// Only one is served so: the goroutines of the others write at the same time.
func (l *callers) answer(now int64, answers []replication.Answer) (direct *pipeline) {
	for i := range answers {
		a := &answers[i]
		switch a.Err {
		case replication.ErrForgotten:
			a.Err = ErrForgotten
		case replication.ErrOldNumber:
			a.Err = ErrOldNumber
		}
		switch b := l.batches.TakeAnswered(now, a.Serial); {
		case b == nil:
		case b.Kind() == batching.Stream:
			b.Data.stream.answer(now, b, a.Results)
		case b.Kind() == batching.Client:
			p := b.Data.pipeline
			b.Data.done = true
			b.Data.results = a.Results
			b.Data.err = a.Err
			l.countResults(len(a.Results), now-b.Began())
			if a.Err == nil && p.writeNow != nil && (direct == nil || direct == p) {
				direct = p
			} else {
				notify(p.answered)
			}
		default:
			l.holdForWriters(now, &b.Data)
			l.setResults(now, b.Data.calls, a)
			l.finishBatch(a.Err, &b.Data)
			clear(b.Data.calls)
			l.list = b.Data.calls[:0]
			b.Recycle()
		}
	}
	return direct
}

// countResults counts n commands that were answered with the same latency.
func (l *callers) countResults(n int, latency int64) {
	for range n {
		l.times.Record(latency)
	}
	l.ended.commands.Add(uint64(n))
}

// setResults gives the calls of a batch their results.
func (l *callers) setResults(now int64, calls []*call, a *replication.Answer) {
	l.queue.NoteAnswer(now, &calls[len(calls)-1].ticket)
	for i, c := range calls {
		l.times.Record(now - c.ticket.Began)
		switch {
		case a.Err != nil:
		case c.kind == retireSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Last)
		case c.kind == newClient || c.kind == openSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Client)
		case i < len(a.Results):
			c.result = a.Results[i]
		}
	}
}

// finishBatch lets all callers of a batch return.
func (l *callers) finishBatch(err error, b *content) {
	l.finish(err, b.calls...)
	if b.cohort != nil {
		l.openReads.CompareAndSwap(b.cohort, nil)
		b.cohort.answer(err)
	}
}

// finish gives calls their error, and wakes those that are in no cohort.
func (l *callers) finish(err error, calls ...*call) {
	for _, c := range calls {
		if c.err = err; l.waiter != nil {
			l.waiter.noteAnswer(c)
		}
		if c.cohort == nil {
			c.done <- struct{}{}
		}
	}
}

// ready lets a batch of reads go on.
func (l *callers) ready(clock *lifetime, id uint64) {
	if b := l.questions.Take(id); b != nil {
		l.holdForReaders(clock, &b.Data)
		l.finishBatch(nil, &b.Data)
		b.Recycle()
	}
}

// giveUp ends the calls whose commands were submitted, with ErrUnknown and the cause. Pipelines and Streams that
// wait for the service end with the refusal.
func (l *callers) giveUp(core *replication.Core, cause, refusal error) {
	for _, b := range slices.AppendSeq(l.batches.Due(), l.batches.UnderWay()) {
		switch {
		case b.Kind() == batching.Stream:
			b.Data.stream.end(core, cause, refusal)
		case b.Kind() == batching.Client:
			b.Data.pipeline.end(refusal)
		case b.Serial() != 0:
			l.batches.Take(b.Serial())
			// The cause is not wrapped, because ErrClosed and ErrNoQuorum mean that there is no effect.
			l.finishBatch(fmt.Errorf("%w: %v", ErrUnknown, cause), &b.Data)
			core.Abandon(b.Serial())
		}
	}
}

// abort ends all that was submitted, and frees its room, because the machine may never apply those entries.
func (l *callers) abort(core *replication.Core, cause error) {
	l.giveUp(core, cause, fmt.Errorf("%w: %v", ErrClosed, cause))
	for b := range l.batches.UnderWay() {
		l.batches.Take(b.Serial())
	}
	l.endReads(errReadAgain)
}

// refuse ends the calls whose commands were not submitted, and the reads.
func (l *callers) refuse(err error) {
	for _, b := range slices.Concat(l.commands.Clear(), l.singles.Clear(), l.reads.Clear()) {
		l.finishBatch(err, &b.Data)
	}
	l.finish(err, l.queue.Clear()...)
	l.endReads(err)
}

// endReads ends the reads that were submitted.
func (l *callers) endReads(err error) {
	for b := range l.questions.UnderWay() {
		l.questions.Take(b.Serial())
		l.finishBatch(err, &b.Data)
	}
}
