package replica

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"stampede/internal/replication"
	"stampede/internal/replication/port"
)

const (
	// idleTimeout is how long a connection is kept for its next query.
	idleTimeout = 30 * time.Second
	// restoreTimeout is how long an answer may keep the replica from restoring a snapshot.
	restoreTimeout = 30 * time.Second
)

// queries answers one query after another, until the connection ends.
func (c *connection) queries() error {
	w := &answerWriter{c: c}
	err := c.welcome(port.Welcome{})
	for err == nil {
		c.conn.SetReadDeadline(time.Now().Add(idleTimeout))
		var f port.Frame
		switch f, err = c.frames.Read(1 + port.MaxQuery); {
		case errors.Is(err, os.ErrDeadlineExceeded), err == io.EOF:
			return context.Canceled // ends the connection without an error frame, which no client would read
		case err != nil:
		case f.Type != port.TypeQuery:
			err = port.Errorf(port.Invalid, "expected a query, and got a frame of type %d: see docs/port.md", f.Type)
		default:
			c.idle.Store(false)
			err = w.answer(f.Body())
		}
	}
	return err
}

// answerWriter sends the answers of a connection. A short answer is sent in one write with its end. A long one needs a
// slot of server.longAnswers before its first byte is sent.
type answerWriter struct {
	c      *connection
	part   []byte // end of the answer so far, which is not sent yet; at most port.BufferBytes
	frames []byte
	long   bool  // whether the connection holds a slot
	err    error // why Write has failed; the program's function may ignore or wrap it
}

var errNoSlot = port.Errorf(port.Unavailable,
	"the replica is sending %d long answers, which is its limit: use another replica, or try again", maxLongAnswers)

// answer answers a query. If the answer turns out to be long and no slot is free, the query waits for one and is run
// again. Waiting in Write instead would keep a copy of the state for each waiting client.
func (w *answerWriter) answer(query []byte) error {
	c := w.c
	defer func() {
		if w.long {
			<-c.r.server.longAnswers
			w.long = false
		}
	}()
	if err := w.run(query); err != errNoSlot {
		return err
	}
	select {
	case c.r.server.longAnswers <- struct{}{}:
		w.long = true
		return w.run(query)
	case <-time.After(stallTimeout):
		return c.refuse(errNoSlot)
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}

// run calls Access.Query, and sends the answer.
func (w *answerWriter) run(query []byte) error {
	c := w.c
	var write func(io.Writer) error
	var at replication.Position
	views := &c.r.machine.origin.views
	c.answering.Store(false)
	err := c.r.Read(c.ctx, func() {
		// Commands wait for a slow query. If that ended its connection, it would stall one replica after the other.
		if c.answering.Store(true); c.ctx.Err() == nil {
			write, at = guarded(c, c.access.Query, query), c.r.machine.sessions.Output().Last()
		}
		views.add()
	})
	if err != nil {
		return err
	}
	w.part, w.err = w.part[:0], nil
	returned := write != nil && guarded(c, func(w io.Writer) bool { err = write(w); return true }, io.Writer(w))
	views.done()
	switch {
	case w.err != nil:
		return w.err
	case !returned:
		return port.Errorf(port.Denied, "Access.Query in the service's program refuses the query: correct it")
	case err != nil:
		return port.Errorf(port.Denied, "Access.Query in the service's program cannot answer: %v", err)
	}
	if w.frames = w.frames[:0]; len(w.part) > 0 {
		w.frames = port.AppendData(w.frames, w.part)
	}
	w.frames = port.AppendEnd(w.frames, at.Event, at.Sum)
	c.idle.Store(true)
	return c.write(w.frames)
}

func (w *answerWriter) Write(b []byte) (n int, err error) {
	for w.err == nil {
		k := min(len(b)-n, port.BufferBytes-len(w.part))
		if w.part, n = append(w.part, b[n:n+k]...), n+k; n == len(b) {
			break
		}
		w.err = w.flush()
	}
	return n, w.err
}

// flush sends a full part of a long answer.
func (w *answerWriter) flush() error {
	if !w.long {
		select {
		case w.c.r.server.longAnswers <- struct{}{}:
			w.long = true
		default:
			return errNoSlot
		}
	}
	if w.c.r.machine.origin.views.awaitedFor(restoreTimeout) {
		return port.Errorf(port.Unavailable, "the replica must restore a snapshot, and has waited %v for this answer: "+
			"use another replica", restoreTimeout)
	}
	w.frames, w.part = port.AppendData(w.frames[:0], w.part), w.part[:0]
	return w.c.write(w.frames)
}
