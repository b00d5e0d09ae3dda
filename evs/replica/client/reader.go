package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

// maxQueries is how many queries of a Reader are in flight. Each takes one of the 1,024 connections of a replica.
const maxQueries = 16

// maxStalls is how often a replica may stall during a query before the query is given up.
const maxStalls = 3

// Reader queries the state of a service: see replica.Access.Query. It has no session, and its queries write nothing to
// the log. Any goroutine may call its methods. Up to 16 queries are in flight, each on a connection that is kept for
// later ones; further queries wait.
type Reader struct {
	options Options
	slots   chan struct{} // semaphore; see maxQueries
	open    context.Context
	close   context.CancelFunc

	mu       sync.Mutex
	idle     []*conn // the most recently used one is last
	place    place   // the place that has answered last, at which the search for a replica begins
	welcomed bool    // see dialer
}

// NewReader returns a Reader, which connects at its first query.
func NewReader(o Options) (*Reader, error) {
	d, err := newDialer(o)
	if err != nil {
		return nil, err
	}
	r := &Reader{options: d.Options, slots: make(chan struct{}, maxQueries)}
	r.open, r.close = context.WithCancel(context.Background())
	return r, nil
}

// Query writes the answer to a query of up to 64 KiB to w. The answer comes from a state that includes every command
// that was answered anywhere before the call. Query returns the position of the last event in that state, so Follow
// continues from there without a gap, if the replicas keep the events of the time that the answer takes.
//
// Query moves to other replicas until the first byte is written, the replicas refuse, or ctx ends. After the first
// byte, a failure of the replica is an error, and so is a write to w that blocks for 5 s. What was written is then
// incomplete. Query also fails if three replicas in turn accept the query and then stall, because it may be the cause.
// No error ends the Reader.
func (r *Reader) Query(ctx context.Context, query []byte, w io.Writer) (Position, error) {
	if len(query) > port.MaxQuery {
		return Position{}, fmt.Errorf("%w: it has %d bytes, and can have %d", ErrTooLarge, len(query), port.MaxQuery)
	}
	if r.open.Err() != nil {
		return Position{}, ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.open, cancel)()
	at, err := r.query(ctx, port.AppendQuery(nil, query), w)
	switch {
	case err != nil && r.open.Err() != nil:
		err = ErrClosed
	case errors.Is(err, ErrInvalid) && strings.Contains(err.Error(), "unknown purpose"):
		// Those replicas use one code for all that is invalid, so only their text tells this case.
		err = fmt.Errorf("%w; replicas of Stampede 0.3.0 and earlier answer no queries: upgrade them", err)
	}
	return at, err
}

// query sends the frame of a query to one replica after another.
func (r *Reader) query(ctx context.Context, frame []byte, w io.Writer) (Position, error) {
	if err := ctx.Err(); err != nil {
		return Position{}, err
	}
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return Position{}, fmt.Errorf("client: %w, while %d earlier queries wait for an answer", ctx.Err(), maxQueries)
	}
	d, c := r.take(ctx)
	var unavailable *port.Error // the last reason that a replica has given after its welcome
	stalls := 0
	for reused := c != nil; ; c, reused = nil, false {
		var err error
		if c == nil {
			if c, err = d.connect(ctx, port.Hello{Purpose: port.Queries}); err != nil {
				return Position{}, err
			}
		}
		began := time.Now()
		at, again, err := c.query(ctx, frame, w)
		if err == nil {
			r.keep(c)
			return at, nil
		}
		if c.close(); !again {
			if unavailable != nil && ctx.Err() != nil {
				err = fmt.Errorf("%w; before that: %v", err, unavailable)
			}
			return Position{}, err
		}
		if time.Since(began) >= c.timeout && mayHaveRun(err) {
			if stalls++; stalls == maxStalls {
				return Position{}, fmt.Errorf("client: replicas have stalled %d times during this query: "+
					"make it cheaper, raise Options.Timeout, or upgrade those of Stampede 0.4.0: %w", stalls, err)
			}
		}
		errors.As(err, &unavailable)
		r.closeIdle() // they lead to the same replica, or were idle even longer
		// A replica that has only closed an idle connection is tried again.
		if reused && (codeOf(err) == port.Unavailable || errors.Is(err, os.ErrDeadlineExceeded)) {
			d.beginAt(origin{place: c.place, failed: true})
		}
	}
}

// mayHaveRun reports whether a query can have caused the failure of its connection. A replica that gives a reason has
// not stalled on it, except that Stampede 0.4.0 ends a slow query with this text.
func mayHaveRun(err error) bool {
	return codeOf(err) == 0 || strings.HasSuffix(err.Error(), "more than a second behind the others")
}

// take returns a dialer for one query, and an idle connection that ends with ctx, or nil.
func (r *Reader) take(ctx context.Context) (*dialer, *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d, _ := newDialer(r.options)
	d.beginAt(origin{place: r.place})
	d.welcomed = r.welcomed
	if len(r.idle) == 0 {
		return d, nil
	}
	c := r.idle[len(r.idle)-1]
	r.idle = r.idle[:len(r.idle)-1]
	c.attach(ctx)
	return d, c
}

// keep keeps a connection that has answered for a later query.
func (r *Reader) keep(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.place, r.welcomed = c.place, true
	if c.detach() && r.open.Err() == nil {
		r.idle = append(r.idle, c)
	} else {
		c.close()
	}
}

func (r *Reader) closeIdle() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.idle {
		c.close()
	}
	r.idle = nil
}

// Close closes the connections. Queries that are in flight, and later ones, return ErrClosed.
func (r *Reader) Close() error {
	r.close()
	r.closeIdle()
	return nil
}

// query sends the frame of a query, and copies the answer to w. After an error, it reports whether to connect again.
func (c *conn) query(ctx context.Context, frame []byte, w io.Writer) (at Position, again bool, err error) {
	c.SetWriteDeadline(time.Now().Add(c.timeout))
	if _, err := c.Write(frame); err != nil {
		return at, true, err
	}
	end, again, err := c.copyData(ctx, w, port.TypeEnd)
	if err != nil {
		return at, again, err
	}
	return Position{formatHistory(c.welcome.History), end.Number(), end.Sum()}, false, nil
}
