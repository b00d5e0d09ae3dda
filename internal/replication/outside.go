package replication

import (
	"bytes"
	linked "container/list"
	"encoding/binary"
	"errors"
	"slices"
)

// A client outside the cluster has a session in the log, and many commands in flight. After a failure it resends all unanswered
// commands to any replica. So the log may have a command several times, and, after an abandoned batch, before its predecessor.

// SessionKey names a session, and proves the right to use it.
type SessionKey struct {
	ID     uint64 // ID of the session, which is the index of the log entry that opened it
	Secret [16]byte
}

// The limits are part of the rules: replicas with other values would come to other states.
const (
	maxSessions     = 10_000
	maxSessionBytes = 16 << 20  // bytes of unacknowledged results at which a session applies no more commands
	maxResultBytes  = 256 << 20 // bytes of unacknowledged results in all sessions above which the least recently used session is evicted
	resultOverhead  = 24        // bytes that each stored result counts toward the limits, in addition to its length
)

// These errors mean that the rest of a batch had no effect, and that the client must resend its unanswered commands.
var (
	ErrGap  = errors.New("an earlier command of the session is missing")
	ErrFull = errors.New("the session holds too many unacknowledged results")
)

// outside holds the sessions of outside clients. They never expire by time, which would end all of them after an outage.
type outside struct {
	byID  map[uint64]*linked.Element
	order *linked.List // all sessions of clients outside the cluster, least recently used first
	bytes int          // bytes of the unacknowledged results of all sessions together, including resultOverhead for each result
}

type session struct {
	SessionKey
	retired bool
	last    uint64   // sequence number of the session's last applied command
	results [][]byte // the session's unacknowledged results, oldest first, up to its last applied command; never overwritten
	bytes   int      // bytes of the session's unacknowledged results together, including resultOverhead for each
	stale   int      // bytes of the acknowledged results whose memory is not freed yet, including resultOverhead for each
}

// open opens a session, and returns its ID as a result.
func (o *outside) open(key SessionKey) [][]byte {
	o.add(&session{SessionKey: key})
	o.evict()
	return [][]byte{binary.LittleEndian.AppendUint64(nil, key.ID)}
}

func (o *outside) add(c *session) {
	if o.byID == nil {
		o.byID, o.order = map[uint64]*linked.Element{}, linked.New()
	}
	o.byID[c.ID] = o.order.PushBack(c)
	o.bytes += c.bytes
}

// evict removes the least recently used sessions beyond the limits, but never the last one.
func (o *outside) evict() {
	for o.order.Len() > maxSessions || o.bytes > maxResultBytes && o.order.Len() > 1 {
		c := o.order.Remove(o.order.Front()).(*session)
		delete(o.byID, c.ID)
		o.bytes -= c.bytes
	}
}

// applySession applies the batch of a session, which has count commands.
func (s *Sessions) applySession(a *Answer, b Batch, count int, n *note, apply func([]byte) []byte) {
	o, h := &s.outside, b.head()
	e := o.byID[h.client]
	if e == nil || e.Value.(*session).Secret != n.secret {
		a.Err = ErrForgotten
		return
	}
	c := e.Value.(*session)
	o.order.MoveToBack(e)
	o.bytes -= c.bytes
	switch {
	case n.kind == retireNote: // the record stays, so that the request can be repeated
		c.retired, a.Last = true, c.last
		c.acknowledge(c.last)
	case c.retired:
		a.Err = ErrForgotten
	default:
		if c.acknowledge(n.acked); count > 0 {
			a.Results, a.Err = c.once(h.number, count, func(skip, room int) [][]byte { return s.run(b, count, skip, room, apply) })
		}
	}
	o.bytes += c.bytes
	o.evict()
}

// once takes count commands, numbered from first on. It runs those that were not applied before, and returns the results of all.
func (c *session) once(first uint64, count int, run func(skip, room int) [][]byte) ([][]byte, error) {
	switch {
	case first > c.last+1:
		return nil, ErrGap
	case first <= c.acked(): // a late batch of a connection that the client has left
		return nil, ErrOldNumber
	}
	if applied := int(c.last + 1 - first); applied < count {
		results := run(applied, maxSessionBytes-c.bytes)
		c.results, c.last, c.bytes = append(c.results, results...), c.last+uint64(len(results)), c.bytes+sizeOf(results)
	}
	results := c.results[first-c.acked()-1:]
	if len(results) < count {
		return slices.Clip(results), ErrFull
	}
	return results[:count:count], nil
}

// acked returns the number of the last result that was dropped.
func (c *session) acked() uint64 { return c.last - uint64(len(c.results)) }

// acknowledge drops the results up to a number.
func (c *session) acknowledge(number uint64) {
	if number <= c.acked() {
		return
	}
	n := min(number, c.last) - c.acked()
	size := sizeOf(c.results[:n])
	c.results, c.bytes, c.stale = c.results[n:], c.bytes-size, c.stale+size
	if c.stale > c.bytes {
		c.results, c.stale = cloneResults(c.results), 0
	}
}

// cloneResults copies results and their bytes, which share a block of memory with the other results of their batch.
func cloneResults(results [][]byte) (clone [][]byte) {
	clone, block := append(clone, results...), bytes.Join(results, nil)
	for i, r := range results {
		clone[i], block = block[:len(r):len(r)], block[len(r):]
	}
	return clone
}

func sizeOf(results [][]byte) (n int) {
	for _, r := range results {
		n += len(r) + resultOverhead
	}
	return n
}

func (c *session) append(b []byte) []byte {
	b = appendBool(append(appendUints(b, c.ID, c.last), c.Secret[:]...), c.retired)
	return appendResults(b, c.results)
}

func (r *reader) session() *session {
	c := &session{SessionKey: SessionKey{ID: r.uint()}, last: r.uint()}
	copy(c.Secret[:], r.take(len(c.Secret)))
	c.retired, c.results = r.bool(), r.results()
	c.bytes = sizeOf(c.results)
	r.bad = r.bad || uint64(len(c.results)) > c.last || c.last > maxCounter
	return c
}
