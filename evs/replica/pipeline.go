package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"stampede/internal/replication"
	"stampede/internal/replication/batching"
	"stampede/internal/replication/port"
)

// pipeline carries the commands of one connection of an outside client to the log, and their results back in order.
// One goroutine may send and another receive. The driver's lock guards all fields.
type pipeline struct {
	d         *driver
	lane      *lane
	key       replication.SessionKey
	next      uint64   // sequence number that the client's next command gets
	delivered uint64   // sequence number of the last result that was handed to the client's connection
	acked     uint64   // sequence number of the last result that the client has acknowledged
	loggedAck uint64   // sequence number of the last result whose acknowledgement by the client was submitted to the log
	submitted []*batch // the batches whose results were not handed on yet, oldest first
	err       error    // reason why the client's pipeline takes no more commands; nil while it does

	room, answered chan struct{} // signals that wake a send that waits for room, and a receive that waits for results
	receiving      bool          // whether receive waits, so that the client has been sent all earlier results
	// writeNow, unless it is nil, sends results to the client without blocking: see takeShort. It is called without d.mu.
	writeNow func()
}

// maxUnreceived is how many batches a pipeline may have, so that a client that reads no results is soon stopped.
const maxUnreceived = batching.MaxUnderWay * 3 / 2

// newPipeline returns a pipeline for a client that has the results up to number received. The next command has the number after it.
func (d *driver) newPipeline(key replication.SessionKey, received uint64) *pipeline {
	return &pipeline{
		d: d, lane: d.callers.batches.NewLane(batching.Client), key: key, next: received + 1, delivered: received,
		room: make(chan struct{}, 1), answered: make(chan struct{}, 1),
	}
}

// send copies the next commands, and notes that the client has the results up to number acked. It blocks while there is no room, and until
// each long command is submitted: the memory of a waiting pipeline must not depend on the length of its commands.
func (p *pipeline) send(ctx context.Context, acked uint64, commands [][]byte) error {
	d := p.d
	for _, c := range commands {
		if err := d.callers.checkLength(c); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	p.acked = max(p.acked, min(acked, p.delivered)) // results that wait here must count toward the limit of the session
	for {
		if err := p.refusal(); err != nil {
			p.end(err) // the lack of a majority may be over before receive looks
			return err
		}
		now := d.now()
		commands = p.collect(now, commands)
		d.flush(now)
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

func (p *pipeline) refusal() error { return cmp.Or(p.err, p.d.refusal()) }

// wait releases d.mu until wake has a value or the replica ends.
func (p *pipeline) wait(ctx context.Context, wake chan struct{}) error {
	p.d.mu.Unlock()
	defer p.d.mu.Lock()
	select {
	case <-wake:
	case <-p.d.stopped.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// canBegin reports whether there is room for a new batch.
func (p *pipeline) canBegin() bool {
	waiting := len(p.lane.Waiting())
	return len(p.submitted)+waiting < maxUnreceived && waiting < 2
}

// holdsLong reports whether a command that is longer than a full batch waits to be submitted.
func (p *pipeline) holdsLong() bool {
	return slices.ContainsFunc(p.lane.Waiting(), func(b *batch) bool { return b.Bytes() > batching.BatchBytes })
}

// collect copies commands into batches, and returns those for which there is no room.
func (p *pipeline) collect(now int64, commands [][]byte) [][]byte {
	if len(commands) == 0 && p.acked > p.loggedAck && len(p.lane.Waiting()) == 0 && p.canBegin() {
		p.begin(now, 0).Add(0, 0)
	}
	const overhead = replication.CommandOverhead
	for len(commands) > 0 {
		n, size := 1, len(commands[0])+overhead
		b := p.lane.Open(size)
		if b == nil {
			if !p.canBegin() {
				break
			}
			b = p.begin(now, size)
		}
		for ; n < len(commands) && b.Bytes()+size+len(commands[n])+overhead <= b.Room(); n++ {
			size += len(commands[n]) + overhead
		}
		s := &b.Data
		s.body = slices.Grow(s.body, replication.BatchOverhead+size+replication.NoteOverhead)
		for _, c := range commands[:n] {
			s.body = s.body.Append(c)
		}
		b.Add(n, size)
		p.next, commands = p.next+uint64(n), commands[n:]
	}
	return commands
}

// begin begins a batch for a command of this size.
func (p *pipeline) begin(now int64, size int) *batch {
	b := p.lane.Begin(now, size)
	b.Data.pipeline = p
	b.Data.first = p.next
	return b
}

// submit gives a batch to the core.
func (p *pipeline) submit(c *replication.Core, now int64, b *batch) (serial uint64) {
	if n := b.Allowed(); n < b.Count() {
		first, rest, size := b.Data.body.Split(n)
		b.Split(size, content{pipeline: p, first: b.Data.first + uint64(n), body: rest})
		b.Data.body = append(p.d.callers.newBody(size), first...) // The log would keep the memory of the rest, too.
	}
	serial = c.SubmitSession(now, p.key, b.Data.first, p.acked, b.Data.body)
	b.Data.body = nil
	p.loggedAck = p.acked
	p.submitted = append(p.submitted, b)
	notify(p.room)
	return serial
}

// front returns the content of the first batch if it has results to return. After a state transfer, later batches can be
// answered before it. The content is valid until the next call.
func (p *pipeline) front() *content {
	for len(p.submitted) > 0 && p.submitted[0].Data.done {
		b := p.submitted[0]
		if len(b.Data.results) > 0 {
			return &b.Data
		}
		p.submitted = slices.Delete(p.submitted, 0, 1)
		notify(p.room)
		if b.Data.err != nil {
			p.end(b.Data.err)
		}
		b.Recycle()
	}
	return nil
}

// receive waits for the next results, the first of which has the number first. They must not be changed. An error is final: after
// ErrForgotten or ErrTooLong the session is gone, and after any other the client must resend its unanswered commands.
func (p *pipeline) receive(ctx context.Context) (first uint64, results [][]byte, err error) {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	for err == nil {
		if s := p.front(); s != nil {
			first, results = p.take(s)
			return first, results, nil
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
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if s := p.front(); s != nil && p.receiving {
		for _, result := range s.results {
			limit -= len(result) + port.NumberedOverhead
		}
		if limit >= 0 {
			first, results = p.take(s)
		}
	}
	if p.front() != nil {
		notify(p.answered)
	}
	return first, results
}

// take returns the results of the first batch and the number of its first command, and drops the batch.
func (p *pipeline) take(s *content) (first uint64, results [][]byte) {
	first, results = s.first, s.results
	s.results = nil
	p.delivered = first + uint64(len(results)) - 1
	p.front() // makes room for the sender
	return first, results
}

// close ends the pipeline. Its unanswered commands may still take effect.
func (p *pipeline) close() {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.end(fmt.Errorf("%w: the connection has ended", ErrUnknown))
}

// end drops all batches. Those that were submitted keep their room until the core has answered or dropped them.
func (p *pipeline) end(err error) {
	for _, b := range p.submitted {
		p.d.core.Abandon(b.Serial())
	}
	p.lane.Clear()
	p.submitted, p.err = nil, cmp.Or(p.err, err)
	notify(p.room)
	notify(p.answered)
}
