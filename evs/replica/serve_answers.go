package replica

import (
	"time"

	"stampede/internal/replication/port"
)

// cutDelay is how long the queries of a batch may hold up each other.
const cutDelay = 10 * time.Millisecond

// answerBuffer collects the answers to a batch, so that they take one write. If the batch is slow or has a long answer,
// it is cut: the client gets the finished answers at once, and sends the queries that have not begun on another
// connection.
type answerBuffer struct {
	c     *connection
	timer *time.Timer // cuts the batch; nil unless startTimer was called for it

	// connection.writing guards these.
	frames []byte
	open   bool // whether the batch has several queries, and has neither ended nor been cut
}

// startTimer is called when the first of several queries begins to run.
func (b *answerBuffer) startTimer() {
	b.timer = time.AfterFunc(cutDelay, func() { b.sendPart(nil) })
}

// begin begins a batch of several queries.
func (b *answerBuffer) begin() {
	b.c.writing <- struct{}{}
	defer func() { <-b.c.writing }()
	b.open = true
}

// sendPart tells the client to resend the remaining queries, and sends the finished answers and part.
func (b *answerBuffer) sendPart(part []byte) error {
	b.c.writing <- struct{}{}
	defer func() { <-b.c.writing }()
	if b.open {
		b.frames = port.AppendCut(b.frames)
		b.open = false
	}
	b.appendData(part)
	return b.flush()
}

// finish adds the last part of an answer, and the frame that ends it. It reports whether the batch continues.
func (b *answerBuffer) finish(part, end []byte, isLast bool) (more bool, err error) {
	b.c.writing <- struct{}{}
	defer func() { <-b.c.writing }()
	b.appendData(part)
	b.frames = append(b.frames, end...)
	b.open = b.open && !isLast
	if !b.open {
		b.c.idle.Store(true)
	}
	if !b.open || len(b.frames) >= port.BufferBytes {
		err = b.flush()
	}
	return b.open, err
}

// end ends the batch. After a failure, it sends the answers that precede the error.
func (b *answerBuffer) end() {
	if b.timer != nil {
		b.timer.Stop()
		b.timer = nil
	}
	b.c.writing <- struct{}{}
	defer func() { <-b.c.writing }()
	b.open = false
	b.flush()
}

func (b *answerBuffer) appendData(part []byte) {
	if len(part) > 0 {
		b.frames = port.AppendData(b.frames, part)
	}
}

func (b *answerBuffer) flush() error {
	err := b.c.writeLocked(b.frames)
	b.frames = b.frames[:0]
	return err
}
