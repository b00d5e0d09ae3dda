package trial

import (
	"fmt"

	"stampede/internal/replication"
	"stampede/internal/replication/batching"
)

// callers are the callers of Do at a host, and its Stream. Package batching decides when their commands are submitted,
// as it does in package replica. Each of their operations is one command.
type callers struct {
	batches       *batching.Scheduler[[]*Op]
	calls, stream *batching.Lane[[]*Op]
	lastSent      *Call // the last command of the stream

	answered []returning // operations whose results their callers have not taken yet, oldest first
	waking   int         // number of those that belong to calls
	waiting  int         // number of operations that have not returned
}

// returning is an operation that has its result.
type returning struct {
	op       *Op
	streamed bool
	bytes    int // length of the result
}

func newCallers(c batching.Config) callers {
	s := batching.New[[]*Op](c)
	return callers{batches: s, calls: s.NewLane(batching.Calls), stream: s.NewLane(batching.Stream)}
}

// Do gives a command as Replica.Do does. It is at least size bytes long. Return calls done.
func (h *Host) Do(size int, done func()) { h.add(h.callers.calls, size, done) }

// Stream is like Do, but gives the command as Stream.Send does. It takes effect after the earlier ones.
func (h *Host) Stream(size int, done func()) {
	c := &h.callers
	call := h.add(c.stream, size, done).calls[0]
	call.after = c.lastSent
	c.lastSent = call
}

// StreamFull reports whether Stream.Send would block because of the size of its commands.
func (h *Host) StreamFull() bool { return h.callers.stream.Full() }

func (h *Host) add(lane *batching.Lane[[]*Op], size int, done func()) *Op {
	o := h.Judge.NewOp(nil, 1)
	o.Text = fmt.Sprintf("0.%d.0", o.number)
	o.bytes = max(size, len(o.Text))
	o.done = done
	h.Judge.calls[o.Text] = o.calls[0]
	h.Judge.Log("%d gets %s", h.ID, o.Text)
	size = o.bytes + replication.CommandOverhead
	b := lane.Open(size)
	if b == nil {
		b = lane.Begin(h.Now(), size)
	}
	b.Data = append(b.Data, o)
	b.Add(1, size)
	h.callers.waiting++
	return o
}

// submitBatches gives the core all batches that are due.
func (h *Host) submitBatches() {
	s, now := h.callers.batches, h.Now()
	s.NoteOrdered(now, h.Core.Ordered())
	for {
		b, _ := s.Next(now, h.Core, batching.Stepped)
		if b == nil {
			return
		}
		ops, rest := b.Data[:b.Allowed()], b.Data[b.Allowed():]
		var body replication.Batch
		size := 0
		for _, o := range ops {
			command := make([]byte, o.bytes)
			copy(command, o.Text)
			body = body.Append(command)
			size += o.bytes + replication.CommandOverhead
		}
		if len(rest) > 0 {
			b.Data = ops
			b.Split(size, rest)
		}
		s.NoteSubmitted(b, h.Core.Submit(now, body))
	}
}

// answerBatch takes the answer for a batch of this host, unless the batch is none of its callers'.
func (h *Host) answerBatch(a *replication.Answer) {
	c := &h.callers
	b := c.batches.TakeAnswered(h.Now(), a.Serial)
	if b == nil {
		return
	}
	if a.Err != nil || len(a.Results) != b.Count() {
		h.Judge.Fail("batch %d of %d has %d results for %d commands: %v", a.Serial, h.ID, len(a.Results), b.Count(), a.Err)
		return
	}
	streamed := b.Kind() == batching.Stream
	if streamed {
		b.NoteResults(a.Results)
		c.stream.Hold(h.Now(), b.Count())
	} else {
		c.calls.Hold(h.Now(), b.Count())
		c.waking += b.Count()
	}
	for i, o := range b.Data {
		h.answer(o, &replication.Answer{Results: a.Results[i : i+1]})
		c.answered = append(c.answered, returning{o, streamed, len(a.Results[i])})
	}
	b.Recycle()
}

// Returning returns how many results wait for Return.
func (h *Host) Returning() int { return len(h.callers.answered) }

// Return lets the caller of the oldest answered command take its result.
func (h *Host) Return() {
	c := &h.callers
	r := c.answered[0]
	c.answered = c.answered[1:]
	c.waiting--
	if r.streamed {
		c.stream.NoteReceived(1, r.bytes)
	} else {
		c.waking--
	}
	if r.op.done != nil {
		r.op.done()
	}
	if c.waking == 0 {
		c.calls.Release()
	}
	if c.waking == len(c.answered) {
		c.stream.Release()
	}
}

// Deadline returns when Core.Tick and Take must be called next.
func (h *Host) Deadline() int64 { return min(h.Core.Deadline(), h.callers.batches.Deadline()) }
