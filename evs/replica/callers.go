package replica

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"

	"stampede/internal/replication"
	"stampede/perf"
)

// callers holds the commands and reads that wait for an answer. Each batcher has its own room, so outside clients
// cannot hold up the replica's own program.
type callers struct {
	longest int       // length of the longest command that fits into a message
	waiter  *waiter   // nil without Options.Spin
	idle    sync.Pool // unused *call values; not global, because package synctest forbids sharing channels between tests
	ended   ended
	plug    callPlug

	// The driver's lock guards the rest.
	local, asked batcher[callList]   // for the commands and for the reads of this program
	outside      batcher[segment]    // for the pipelines
	streamed     batcher[streamPart] // for the commands of all Streams
	commands     lane[callList]      // calls of Do
	singles      lane[callList]      // calls that need a batch of their own, such as DoAs
	reads        lane[callList]
	ordered      uint64                 // the last serial that noteOrdered has seen
	polled       bool                   // whether the program calls Stream.Poll, which then alone submits the batches of Streams
	times        perf.Histogram         // latency of commands from call to result, in ns
	unanswered   int                    // number of commands in open Streams that have no result yet
	bodies       replication.Slab[byte] // memory for the log entries that this replica submits
	list         []*call                // memory for the calls of the next batch
}

const (
	// maxSingles is how many calls such as DoAs may be under way.
	maxSingles = 256
	// maxSegments and maxPipelineBytes limit the unanswered batches of all outside clients, and those of all Streams.
	maxSegments      = 1024
	maxPipelineBytes = 8 << 20
)

// callList is the content of a batch of calls.
type callList struct {
	calls   []*call
	waiting int // number of them whose callers still wait
}

// call is a call of Do, DoAs, NewClient or Read.
type call struct {
	command        []byte
	kind           callKind
	client, number uint64                  // ID of the client and its sequence number for the command; 0 except in calls of DoAs
	session        *replication.SessionKey // key of the outside client's session that the call opens or retires; nil for other calls
	identity       string                  // of the session that the call opens

	began  int64
	batch  *batch[callList]
	done   chan struct{} // gets one value when the call has its result or error
	result []byte
	err    error
	copies replication.Slab[byte] // memory for the results that this value returns in successive calls

	holdsPlug bool // whether callPlug waits for this call to return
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

// size returns the room that a call takes in its batch.
func (c *call) size() int { return len(c.command) + replication.CommandOverhead }

func (l *callers) init(messageBytes int) {
	const unlimited = math.MaxInt
	l.longest = messageBytes - replication.MessageOverhead - replication.BatchOverhead - replication.CommandOverhead
	l.idle.New = func() any { return &call{done: make(chan struct{}, 1)} }
	l.local = batcher[callList]{maxBatches: unlimited, maxBytes: unlimited}
	l.asked = batcher[callList]{maxBatches: unlimited, maxBytes: unlimited}
	l.outside = batcher[segment]{maxBatches: maxSegments, maxBytes: maxPipelineBytes}
	l.streamed = batcher[streamPart]{maxBatches: maxSegments, maxBytes: maxPipelineBytes}
	l.commands = lane[callList]{batcher: &l.local, limit: l.batchLimit(), window: maxBatches, submit: l.submitCalls}
	l.singles = lane[callList]{batcher: &l.local, window: maxSingles, submit: l.submitCalls}
	l.reads = lane[callList]{batcher: &l.asked, limit: unlimited, submit: l.submitCalls}
}

func (l *callers) batchLimit() int { return min(batchBytes, l.longest) }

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
	for _, b := range slices.Concat(l.commands.waiting, l.singles.waiting, l.reads.waiting) {
		n += b.count
	}
	for _, b := range l.local.inFlight {
		n += b.data.waiting
	}
	for _, b := range l.asked.inFlight {
		n += b.data.waiting
	}
	for _, b := range l.outside.inFlight {
		n += b.count
	}
	return n + l.unanswered
}

// any reports whether something that was submitted waits for an answer.
func (l *callers) any() bool {
	return len(l.local.inFlight)+len(l.asked.inFlight)+len(l.outside.inFlight)+len(l.streamed.inFlight) > 0
}

// add puts a call into a batch.
func (l *callers) add(c *call) {
	lane := &l.singles
	switch c.kind {
	case do:
		lane = &l.commands
	case read:
		lane = &l.reads
	}
	b := lane.open(c.size())
	if b == nil {
		b, l.list = lane.begin(callList{calls: l.list}), nil
	}
	c.batch, b.data = b, callList{append(b.data.calls, c), b.data.waiting + 1}
	b.grow(1, c.size())
	l.plug.release(c.began)
}

// due reports whether there is something to submit now, with or without early batches.
func (l *callers) due(c *replication.Core, early bool) bool {
	idle := early && !c.HasBacklog()
	commands := l.local.next(idle) != nil || !l.polled && l.streamed.next(idle) != nil || l.outside.next(idle) != nil
	return (commands || l.asked.next(early) != nil) && c.Ready()
}

// submit gives the core all batches that are due.
func (l *callers) submit(c *replication.Core, now int64) {
	l.asked.submit(c, now, true)
	l.local.submit(c, now, !c.HasBacklog())
	if !l.polled {
		l.streamed.submit(c, now, !c.HasBacklog())
	}
	l.outside.submit(c, now, !c.HasBacklog())
}

// noteOrdered notes that the batches up to a serial have crossed the network, and wait for the disks.
func (l *callers) noteOrdered(serial uint64) {
	for l.ordered < serial {
		l.ordered++
		l.local.leaveWindow(l.ordered)
		l.streamed.leaveWindow(l.ordered)
	}
}

// submitCalls gives a batch of calls to the core.
func (l *callers) submitCalls(core *replication.Core, now int64, b *batch[callList]) (serial uint64) {
	first := b.data.calls[0]
	switch first.kind {
	case read:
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
	body := l.newBody(b.bytes)
	for _, c := range b.data.calls {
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
		if b := l.local.take(a.Serial); b != nil {
			l.plug.hold(now, &b.data)
			l.answerCalls(now, b.data.calls, a)
			clear(b.data.calls)
			l.list = b.data.calls[:0]
			b.recycle()
		} else if b := l.streamed.take(a.Serial); b != nil {
			b.data.window.answer(now, b, a.Results)
		} else if b := l.outside.take(a.Serial); b != nil {
			s := &b.data
			s.done, s.results, s.err = true, a.Results, a.Err
			l.countResults(len(a.Results), now-s.began)
			if a.Err == nil && s.p.writeNow != nil && (direct == nil || direct == s.p) {
				direct = s.p
			} else {
				notify(s.p.answered)
			}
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

func (l *callers) answerCalls(now int64, calls []*call, a *replication.Answer) {
	for i, c := range calls {
		l.times.Record(now - c.began)
		switch {
		case a.Err != nil:
		case c.kind == retireSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Last)
		case c.kind == newClient || c.kind == openSession:
			c.result = binary.LittleEndian.AppendUint64(nil, a.Client)
		case i < len(a.Results):
			c.result = a.Results[i]
		}
		l.finish(a.Err, c)
	}
}

// finish lets calls return.
func (l *callers) finish(err error, calls ...*call) {
	for _, c := range calls {
		if c.err = err; l.waiter != nil {
			l.waiter.noteAnswer(c)
		}
		c.done <- struct{}{}
	}
}

// ready lets a batch of reads go on.
func (l *callers) ready(id uint64) {
	if b := l.asked.take(id); b != nil {
		l.finish(nil, b.data.calls...)
	}
}

// drop frees the room of a batch that was abandoned.
func (l *callers) drop(serial uint64) {
	l.local.take(serial)
	l.streamed.take(serial)
	l.outside.take(serial)
}

// giveUp ends the calls whose commands were submitted, with ErrUnknown and the cause. Pipelines and Streams that
// wait for the service end with the refusal.
func (l *callers) giveUp(core *replication.Core, cause, refusal error) {
	for len(l.streamed.ready) > 0 {
		l.streamed.ready[0].waiting[0].data.window.end(core, cause, refusal)
	}
	for _, b := range l.streamed.inFlight {
		b.data.window.end(core, cause, refusal)
	}
	for len(l.outside.ready) > 0 {
		l.outside.ready[0].waiting[0].data.p.end(refusal)
	}
	for _, b := range l.outside.inFlight {
		b.data.p.end(refusal)
	}
	for serial := range l.local.inFlight {
		// The cause is not wrapped, because ErrClosed and ErrNoQuorum mean that there is no effect.
		l.finish(fmt.Errorf("%w: %v", ErrUnknown, cause), l.local.take(serial).data.calls...)
		core.Abandon(serial)
	}
}

// abort ends all that was submitted, and frees its room, because the machine may never apply those entries.
func (l *callers) abort(core *replication.Core, cause error) {
	l.giveUp(core, cause, fmt.Errorf("%w: %v", ErrClosed, cause))
	for serial := range l.streamed.inFlight {
		l.drop(serial)
	}
	for serial := range l.outside.inFlight {
		l.drop(serial)
	}
	for id := range l.asked.inFlight {
		l.finish(errReadAgain, l.asked.take(id).data.calls...)
	}
}

// refuse ends the calls whose commands were not submitted, and the reads.
func (l *callers) refuse(err error) {
	for _, b := range slices.Concat(l.commands.clear(), l.singles.clear(), l.reads.clear()) {
		l.finish(err, b.data.calls...)
	}
	for id := range l.asked.inFlight {
		l.finish(err, l.asked.take(id).data.calls...)
	}
}
