package client

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

const (
	// maxConns is how many connections a pool has, and so how many of its queries the replicas run in parallel.
	maxConns = 16
	// For overloadTime after a caller has given up, the newest queries go first, because the oldest would be answered
	// too late. One batch in oldestEvery still takes the oldest, so that none starves.
	overloadTime = time.Second
	oldestEvery  = 8
)

// request is one try of a query.
type request struct {
	query  []byte // belongs to the caller, so it is read only under pool.mu while the request is queued
	alone  bool   // whether the query must not share a batch
	borrow bool   // whether the caller wants only a connection, and sends the query itself
	done   chan struct{}
	outcome

	// pool.mu guards these.
	number    uint64 // serial number of the request, in the order of arrival
	queued    *list.Element
	abandoned bool
}

// outcome is how a request has ended.
type outcome struct {
	answer  []byte
	at      Position
	conn    *conn // lent to the caller, who reads the rest of a long answer from it
	err     error
	again   bool // whether the query may be repeated after err
	long    bool // whether the answer is long, and must wait for a turn
	stalled bool // whether the query may have caused err
}

// pool holds the connections of a Reader, and the queries that wait for one. A connection carries one batch at a time,
// and a caller can leave without harm to the others. Connections are opened one after the
// other, until each query has its own or there are maxConns.
type pool struct {
	dialer *dialer
	open   context.Context // ends with the Reader

	mu       sync.Mutex
	queue    list.List // holds each *request that waits for a connection, oldest first
	pending  int       // requests that are queued or in a batch
	requests uint64    // number of requests so far
	batches  int       // number of batches so far
	gaveUpAt time.Time // time at which a caller last left without an answer
	conns    int       // idle and busy connections, but not lent ones
	idle     []*conn   // connections without a batch; the most recently used one is last

	from       origin             // where the next search begins
	stopSearch context.CancelFunc // nil unless a search is in progress
	neededAt   time.Time          // time at which another connection was last needed
	caller     context.Context    // context of the latest query; Options.Dial gets its values
}

// do queues a request, and waits for its outcome. It reports false if ctx ends first.
func (p *pool) do(ctx context.Context, q *request) bool {
	if b := p.enqueue(ctx, q); b != nil {
		b.runInCaller(ctx)
	}
	select {
	case <-q.done:
		return true
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-q.done:
		return true
	default:
	}
	q.abandoned = true
	p.gaveUpAt = time.Now()
	if q.queued != nil {
		p.complete(p.dequeue(q.queued), outcome{})
	}
	return false
}

// enqueue queues a request. If it is the only one and a connection is idle, it returns the batch for the caller to run.
func (p *pool) enqueue(ctx context.Context, q *request) *batch {
	q.done = make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.caller = ctx
	p.pending++
	p.requests++
	q.number = p.requests
	q.queued = p.queue.PushBack(q)
	if p.pending == 1 && len(p.idle) > 0 {
		return p.nextBatch(p.takeIdle())
	}
	p.dispatch()
	return nil
}

// dispatch gives queued requests to idle connections, and opens another if needed. Like the methods up to search, it
// needs p.mu.
func (p *pool) dispatch() {
	if p.open.Err() != nil {
		p.closeIdle()
		p.failQueued(ErrClosed)
		return
	}
	for len(p.idle) > 0 && p.queue.Len() > 0 {
		if b := p.nextBatch(p.takeIdle()); b != nil {
			go b.run()
		}
	}
	if p.lacksConn() {
		p.neededAt = time.Now()
		if p.stopSearch == nil {
			ctx, stop := context.WithCancel(context.WithoutCancel(p.caller))
			p.stopSearch = stop
			p.dialer.beginAt(p.from)
			go p.search(ctx, stop)
		}
	}
}

func (p *pool) takeIdle() *conn {
	c := p.idle[len(p.idle)-1]
	p.idle = p.idle[:len(p.idle)-1]
	return c
}

func (p *pool) lacksConn() bool { return p.conns < min(p.pending, maxConns) }

// nextBatch takes requests from the queue, which is not empty. It returns nil if it has lent the connection instead.
func (p *pool) nextBatch(c *conn) *batch {
	b := &batch{pool: p, conn: c, began: time.Now()}
	next := p.queue.Front
	p.batches++
	if b.began.Sub(p.gaveUpAt) < overloadTime && p.batches%oldestEvery != 0 {
		next = p.queue.Back
	}
	if next().Value.(*request).borrow {
		p.conns--
		p.complete(p.dequeue(next()), outcome{conn: c})
		return nil
	}
	// A batch runs in sequence, so each connection takes only its share of queries that may be slow.
	share := (p.pending + maxConns - 1) / maxConns
	for len(b.requests) < share && next() != nil && b.add(next().Value.(*request)) {
		p.dequeue(next())
	}
	return b
}

func (p *pool) dequeue(e *list.Element) *request {
	q := p.queue.Remove(e).(*request)
	q.queued = nil
	return q
}

// complete ends a request that is not queued.
func (p *pool) complete(q *request, o outcome) {
	p.pending--
	q.outcome = o
	close(q.done)
}

func (p *pool) failQueued(err error) {
	for p.queue.Len() > 0 {
		p.complete(p.dequeue(p.queue.Front()), outcome{err: err})
	}
}

// add adds a new or returned connection, and detaches it from its context.
func (p *pool) add(c *conn) {
	if !c.detach() || p.conns == maxConns {
		c.close()
		return
	}
	c.attach(p.open)
	p.conns++
	p.idle = append(p.idle, c)
}

func (p *pool) closeIdle() {
	for _, c := range p.idle {
		c.close()
	}
	p.conns -= len(p.idle)
	p.idle = nil
}

// noteFailure leads further queries away from the replica of a failed connection.
func (p *pool) noteFailure(c *conn, err error) {
	p.closeIdle() // The idle connections lead to the same replica, or were idle even longer.
	// A replica that may only have closed an idle connection is tried again.
	if c.used && codeOf(err) == 0 && !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	if p.from == (origin{place: c.place}) {
		p.from.failed = true
		if p.stopSearch != nil {
			p.stopSearch() // The search has begun at the failed replica.
		}
	}
}

// search opens a connection.
func (p *pool) search(ctx context.Context, stop context.CancelFunc) {
	defer stop()
	defer context.AfterFunc(p.open, stop)()
	c, err := p.dialer.connect(ctx, port.Hello{Purpose: port.Queries})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopSearch = nil
	switch {
	case err == nil:
		if ctx.Err() == nil {
			p.from = origin{place: c.place}
		}
		p.add(c)
	case ctx.Err() != nil || err == errUnwanted:
	case p.conns > 0: // The existing connections carry the queries, although new ones are refused.
		return
	default:
		p.failQueued(err)
	}
	p.dispatch()
	if slices.Contains(p.idle, c) {
		c.used = true // The replica may close an idle connection before its first query.
	}
}

// wantsConn reports whether a search should go on. It outlasts impatient callers. Otherwise slow attempts would never
// finish, and pauses never grow.
func (p *pool) wantsConn() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lacksConn() || time.Since(p.neededAt) < attemptTimeout
}

// takeBack takes back a lent connection, after a query with some outcome.
func (p *pool) takeBack(c *conn, o outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o.err == nil {
		c.used = true
		p.add(c)
	} else {
		c.close()
	}
	if o.again {
		p.noteFailure(c, o.err)
	}
	p.dispatch()
}

// close ends the idle connections and the queued requests, after p.open has ended.
func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dispatch()
}

// deliver ends a request of a batch that continues.
func (p *pool) deliver(q *request, o outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.complete(q, o)
}

// requeue puts requests of a batch back into their places in the queue.
func (p *pool) requeue(requests []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	slices.SortFunc(requests, func(a, b *request) int { return cmp.Compare(a.number, b.number) })
	later := p.queue.Front()
	for _, q := range requests {
		for later != nil && later.Value.(*request).number < q.number {
			later = later.Next()
		}
		switch {
		case q.abandoned:
			p.complete(q, outcome{})
		case later == nil:
			q.queued = p.queue.PushBack(q)
		default:
			q.queued = p.queue.InsertBefore(q, later)
		}
	}
	p.dispatch()
}

// areAbandoned reports whether the callers of all requests have left.
func (p *pool) areAbandoned(requests []*request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !slices.ContainsFunc(requests, func(q *request) bool { return !q.abandoned })
}

// reuse ends the last request of a batch, and returns the connection's next batch, if any.
func (p *pool) reuse(c *conn, last *request, o outcome) (next *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.used = true
	p.complete(last, o)
	if p.queue.Len() > 0 {
		next = p.nextBatch(c)
	} else {
		p.idle = append(p.idle, c)
	}
	p.dispatch()
	return next
}

// remove ends the remaining requests of a batch whose connection has failed, or is lent by the outcome.
func (p *pool) remove(c *conn, requests []*request, o outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns--
	if o.conn == nil || requests[0].abandoned {
		c.close()
	}
	if o.again {
		p.noteFailure(c, o.err)
	}
	for _, q := range requests {
		p.complete(q, o)
	}
	p.dispatch()
}
