package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"stampede/internal/replication"
	"stampede/internal/replication/port"
)

// pipeline carries the commands of one connection of an outside client to the log, and their results back in order. As with Do,
// commands collect while a batch is under way. One goroutine may send and another receive. r.mu guards all fields.
type pipeline struct {
	r         *Replica
	key       replication.SessionKey
	next      uint64     // sequence number that the client's next command gets
	delivered uint64     // sequence number of the last result that was handed to the client's connection
	acked     uint64     // sequence number of the last result that the client has acknowledged
	loggedAck uint64     // sequence number of the last result whose acknowledgement by the client was submitted to the log
	segments  []*segment // the client's batches of commands whose results were not handed on yet, oldest first
	submitted int        // number of leading entries of the field segments (the client's batches) that were submitted to the log
	underWay  int        // number of the client's submitted batches that have commands and no answer yet
	queued    bool       // whether the client's pipeline is waiting for its turn to submit a batch
	err       error      // reason why the client's pipeline takes no more commands; nil while it does

	room, answered chan struct{} // signals that wake a send that waits for room, and a receive that waits for results
	receiving      bool          // whether receive waits, so that the client has been sent all earlier results
	// writeNow, unless it is nil, sends results to the client without blocking: see takeShort. It is called without r.mu.
	writeNow func()
}

// segment is one batch of a pipeline.
type segment struct {
	p       *pipeline
	first   uint64 // sequence number of the first command in the batch
	count   int
	batch   replication.Batch // encoded commands; nil once they are submitted to the log
	long    bool              // whether the batch is a single command of more than batchBytes
	bytes   int               // size of the batch in bytes when it was submitted to the log
	serial  uint64
	began   int64 // time (ns) at which the batch's first command arrived
	done    bool
	results [][]byte
	err     error
}

// pipelines shares the room for unanswered commands among all pipelines. Local callers and alarms have room of their own.
type pipelines struct {
	queue    []*pipeline         // client connections that have a batch to submit, served round-robin
	inFlight map[uint64]*segment // batches of outside clients that were submitted and have no answer yet, by serial number
	bytes    int                 // total bytes of the outside clients' batches that were submitted and have no answer yet
	// direct is the pipeline whose writeNow the machine calls after the present answers. Only one is served so: the
	// goroutines of the others write at the same time.
	direct *pipeline
}

const (
	mostPipelineBytes = 8 << 20 // limit on the bytes of submitted, unanswered batches of all outside clients
	mostSegments      = 1024    // limit on the number of submitted, unanswered batches of all outside clients
	// mostUnreceived is how many segments a pipeline may have, so that a client that reads no results is soon stopped.
	mostUnreceived = 2 * mostBatches
)

// openSession opens a session for an outside client.
func (r *Replica) openSession(ctx context.Context, identity string) (key replication.SessionKey, err error) {
	rand.Read(key.Secret[:])
	result, err := r.call(ctx, call{kind: openSession, session: &key, identity: identity})
	if err != nil {
		return replication.SessionKey{}, err
	}
	return replication.SessionKey{ID: binary.LittleEndian.Uint64(result), Secret: key.Secret}, nil
}

// sessionOwner returns the identity of a session. It is empty if there is no such session, which the log then refuses.
func (r *Replica) sessionOwner(ctx context.Context, key replication.SessionKey) (identity string, err error) {
	var known bool
	look := func() { identity, known = r.machine.sessions.IdentityOf(key) }
	if r.Peek(look); !known { // another replica may just have opened it
		if _, err = r.answer(ctx, call{kind: read}); err == nil {
			r.Peek(look)
		}
	}
	return identity, err
}

// retireSession closes a session, and returns the number of its last applied command. It can be repeated.
func (r *Replica) retireSession(ctx context.Context, key replication.SessionKey) (last uint64, err error) {
	result, err := r.call(ctx, call{kind: retireSession, session: &key})
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(result), nil
}

// newPipeline returns a pipeline for a client that has the results up to number received. The next command has the number after it.
func (r *Replica) newPipeline(key replication.SessionKey, received uint64) *pipeline {
	return &pipeline{r: r, key: key, next: received + 1, delivered: received, room: make(chan struct{}, 1), answered: make(chan struct{}, 1)}
}

// send copies the next commands, and notes that the client has the results up to number acked. It blocks while there is no room, and until
// each long command is submitted: the memory of a waiting pipeline must not depend on the length of its commands.
func (p *pipeline) send(ctx context.Context, acked uint64, commands [][]byte) error {
	r := p.r
	for _, c := range commands {
		if err := r.checkLength(c); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p.acked = max(p.acked, min(acked, p.delivered)) // results that wait here must count toward the limit of the session
	for {
		if err := p.refusal(); err != nil {
			p.end(err) // the lack of a majority may be over before receive looks
			return err
		}
		commands = p.collect(commands)
		if p.enqueue(); r.callers.due() {
			r.step()
		}
		if len(commands) == 0 && !p.holdsLong() {
			return nil
		}
		if len(commands) == 0 || !p.canBegin() {
			if err := p.wait(ctx, p.room); err != nil {
				return err
			}
		}
	}
}

func (p *pipeline) refusal() error { return cmp.Or(p.err, p.r.failed, p.r.lack.err) }

// wait releases r.mu until wake has a value or the replica ends.
func (p *pipeline) wait(ctx context.Context, wake chan struct{}) error {
	p.r.mu.Unlock()
	defer p.r.mu.Lock()
	select {
	case <-wake:
	case <-p.r.stopped.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// canBegin reports whether there is room for a new segment.
func (p *pipeline) canBegin() bool {
	return len(p.segments) < mostUnreceived && len(p.segments)-p.submitted < 2
}

// holdsLong reports whether a long command waits to be submitted.
func (p *pipeline) holdsLong() bool {
	return slices.ContainsFunc(p.segments[p.submitted:], func(s *segment) bool { return s.long })
}

// collect copies commands into segments, and returns those for which there is no room.
func (p *pipeline) collect(commands [][]byte) [][]byte {
	if len(commands) == 0 && p.acked > p.loggedAck && p.submitted == len(p.segments) && p.canBegin() {
		p.segments = append(p.segments, &segment{p: p, first: p.next})
	}
	most := min(batchBytes, p.r.longest)
	for len(commands) > 0 {
		var s *segment
		if n := len(p.segments); n > p.submitted {
			s = p.segments[n-1]
		}
		if s == nil || s.count > 0 && len(s.batch)+len(commands[0]) > most {
			if !p.canBegin() {
				break
			}
			s = &segment{p: p, first: p.next}
			p.segments = append(p.segments, s)
		}
		if s.count == 0 {
			s.began, s.long = p.r.now(), len(commands[0]) > batchBytes
		}
		n, size := 1, len(commands[0])+replication.CommandOverhead
		for ; n < len(commands) && len(s.batch)+size+len(commands[n]) <= most; n++ {
			size += len(commands[n]) + replication.CommandOverhead
		}
		s.batch = slices.Grow(s.batch, replication.BatchOverhead+size+replication.NoteOverhead)
		for _, c := range commands[:n] {
			s.batch = s.batch.Append(c)
		}
		s.count, p.next, commands = s.count+n, p.next+uint64(n), commands[n:]
	}
	return commands
}

// enqueue puts p in the queue if it has a segment that is full, or that need not wait for an answer.
func (p *pipeline) enqueue() {
	waiting := len(p.segments) - p.submitted
	if !p.queued && (waiting > 0 && p.underWay == 0 || (waiting > 1 || p.holdsLong()) && p.underWay < mostBatches) {
		l := &p.r.callers.pipelines
		p.queued, l.queue = true, append(l.queue, p)
	}
}

func (l *pipelines) due() bool {
	return len(l.queue) > 0 && l.bytes < mostPipelineBytes && len(l.inFlight) < mostSegments
}

// submit gives the next segment of the first pipeline in the queue to the service.
func (l *pipelines) submit(r *Replica) {
	p := l.queue[0]
	l.queue = slices.Delete(l.queue, 0, 1)
	s := p.segments[p.submitted]
	s.serial = r.core.SubmitSession(r.now(), p.key, s.first, p.acked, s.batch)
	s.batch, s.bytes = nil, len(s.batch)
	l.inFlight[s.serial], l.bytes = s, l.bytes+s.bytes
	p.queued, p.loggedAck, p.submitted, p.underWay = false, p.acked, p.submitted+1, p.underWay+min(1, s.count)
	p.enqueue()
	rouse(p.room)
}

// finish gives a submitted segment its results. It does nothing for the serials of other batches.
func (l *pipelines) finish(now int64, serial uint64, results [][]byte, err error) {
	s := l.inFlight[serial]
	if s == nil {
		return
	}
	delete(l.inFlight, serial)
	l.bytes -= s.bytes
	p := s.p
	s.done, s.results, s.err = true, results, err
	for range results {
		p.r.callers.times.Record(now - s.began)
	}
	p.r.ended.commands.Add(uint64(len(results)))
	p.underWay -= min(1, s.count)
	p.enqueue()
	if err == nil && p.writeNow != nil && (l.direct == nil || l.direct == p) {
		l.direct = p
	} else {
		rouse(p.answered)
	}
}

// front returns the first segment if it has results to return. After a state transfer, later segments can be answered before it.
func (p *pipeline) front() *segment {
	for len(p.segments) > 0 && p.segments[0].done {
		s := p.segments[0]
		if len(s.results) > 0 {
			return s
		}
		p.segments, p.submitted = slices.Delete(p.segments, 0, 1), p.submitted-1
		if rouse(p.room); s.err != nil {
			p.end(s.err)
		}
	}
	return nil
}

// receive waits for the next results, the first of which has the number first. They must not be changed. An error is final: after
// ErrForgotten or ErrTooLong the session is gone, and after any other the client must resend its unanswered commands.
func (p *pipeline) receive(ctx context.Context) (first uint64, results [][]byte, err error) {
	p.r.mu.Lock()
	defer p.r.mu.Unlock()
	for err == nil {
		if s := p.front(); s != nil {
			return s.first, p.take(s), nil
		}
		if err = p.refusal(); err == nil {
			p.receiving = true
			err = p.wait(ctx, p.answered)
			p.receiving = false
		}
	}
	return 0, nil, err
}

// takeShort returns the next results in place of a receive that waits, if their frames have at most limit bytes. It
// leaves all others to receive.
func (p *pipeline) takeShort(limit int) (first uint64, results [][]byte) {
	p.r.mu.Lock()
	defer p.r.mu.Unlock()
	if s := p.front(); s != nil && p.receiving {
		for _, result := range s.results {
			limit -= len(result) + port.NumberedOverhead
		}
		if limit >= 0 {
			first, results = s.first, p.take(s)
		}
	}
	if p.front() != nil {
		rouse(p.answered)
	}
	return first, results
}

// take returns the results of the first segment, and drops it.
func (p *pipeline) take(s *segment) (results [][]byte) {
	results, s.results = s.results, nil
	p.delivered = s.first + uint64(len(results)) - 1
	p.front() // makes room for the sender
	return results
}

// close ends the pipeline. Its unanswered commands may still take effect.
func (p *pipeline) close() {
	p.r.mu.Lock()
	defer p.r.mu.Unlock()
	p.end(fmt.Errorf("%w: the connection has ended", ErrUnknown))
}

// end drops all segments. Those that were submitted keep their room until the core has answered or dropped them.
func (p *pipeline) end(err error) {
	for _, s := range p.segments[:p.submitted] {
		p.r.core.Abandon(s.serial)
	}
	l := &p.r.callers.pipelines
	l.queue = slices.DeleteFunc(l.queue, func(other *pipeline) bool { return other == p })
	p.segments, p.submitted, p.err = nil, 0, cmp.Or(p.err, err)
	rouse(p.room)
	rouse(p.answered)
}

// giveUp ends all pipelines that wait for the service.
func (l *pipelines) giveUp(err error) {
	for len(l.queue) > 0 {
		l.queue[0].end(err)
	}
	for _, s := range l.inFlight {
		s.p.end(err)
	}
}
