package replication

import (
	"bytes"
	linked "container/list"
	"encoding/binary"
	"errors"
	"fmt"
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

	// From revision 1 on:

	MaxIdentity = 255       // length of the longest identity of a session
	maxResult   = 256 << 20 // length of the longest result that a session gets
	// smallSession is how many bytes of results a session may hold without being evicted for them. maxSessions of that
	// size fit into maxResultBytes.
	smallSession = 16 << 10
	// largeSession is the size above which sessions share a maxResultBytes of their own, so that one long result evicts
	// no ordinary session. Only a result of more than maxSessionBytes makes a session that large.
	largeSession = 2 * maxSessionBytes
)

// ErrTooLong means that a session has ended, because the result of its last command was dropped.
var ErrTooLong = errors.New("the result is too long")

// These errors mean that the rest of a batch had no effect, and that the client must resend its unanswered commands.
var (
	ErrGap  = errors.New("an earlier command of the session is missing")
	ErrFull = errors.New("the session holds too many unacknowledged results")
)

// outside holds the sessions of outside clients. They never expire by time, which would end all of them after an outage.
type outside struct {
	byID      map[uint64]*linked.Element
	order     *linked.List // all sessions of clients outside the cluster, least recently used first
	bytes     int          // bytes of the unacknowledged results of all sessions together, including resultOverhead for each result
	large     int          // the part of bytes that belongs to sessions above largeSession
	owners    owners       // the sessions that are not retired
	retired   *linked.List // the retired sessions, least recently used first
	dropped   int          // number of sessions whose last result was dropped
	evictions uint64       // number of sessions that were evicted since revision 1
}

type session struct {
	SessionKey
	identity string
	retired  bool
	watched  bool     // whether the machine is owed an EndedStep
	dropped  uint64   // length of the last result if that was above maxResult; results has an empty one for it
	last     uint64   // sequence number of the session's last applied command
	results  [][]byte // the session's unacknowledged results, oldest first, up to its last applied command; never overwritten
	bytes    int      // bytes of the session's unacknowledged results together, including resultOverhead for each
	stale    int      // bytes of the acknowledged results whose memory is not freed yet, including resultOverhead for each

	owner *owner          // nil if the session is retired
	place *linked.Element // the session's element in the list owner.sessions or outside.retired
	used  uint64          // value of owners.uses when the session was last used
}

// openSession opens a session, and returns its ID as a result.
func (s *Sessions) openSession(n *note) [][]byte {
	c := &session{SessionKey: SessionKey{s.last.index, n.secret}}
	if s.progress.Revision > 0 {
		c.identity = n.identity
	}
	s.outside.add(c)
	s.evict()
	return [][]byte{binary.LittleEndian.AppendUint64(nil, c.ID)}
}

func (o *outside) add(c *session) {
	if o.byID == nil {
		o.byID = map[uint64]*linked.Element{}
		o.order = linked.New()
		o.retired = linked.New()
		o.owners.byIdentity = map[string]*owner{}
	}
	o.byID[c.ID] = o.order.PushBack(c)
	if c.retired {
		c.place = o.retired.PushBack(c)
	} else {
		o.owners.add(c)
	}
	o.count(c, 1)
}

func (o *outside) remove(c *session) {
	o.order.Remove(o.byID[c.ID])
	delete(o.byID, c.ID)
	if c.retired {
		o.retired.Remove(c.place)
	} else {
		o.owners.remove(c)
	}
	o.count(c, -1)
}

// use makes c the most recently used session.
func (o *outside) use(c *session) {
	o.order.MoveToBack(o.byID[c.ID])
	if c.retired {
		o.retired.MoveToBack(c.place)
	} else {
		o.owners.use(c)
	}
}

// retire retires c, which must be the most recently used session.
func (o *outside) retire(c *session) {
	if !c.retired {
		o.owners.remove(c)
		c.retired = true
		c.place = o.retired.PushBack(c)
	}
}

// count adds a session to the sums, or subtracts it if sign is -1.
func (o *outside) count(c *session, sign int) {
	if o.bytes += sign * c.bytes; c.bytes > largeSession {
		o.large += sign * c.bytes
	}
	if c.dropped != 0 {
		o.dropped += sign
	}
}

// find returns the session with a key, or nil.
func (o *outside) find(key SessionKey) *session {
	if e := o.byID[key.ID]; e != nil && e.Value.(*session).Secret == key.Secret {
		return e.Value.(*session)
	}
	return nil
}

// oldest returns the least recently used session that satisfies f, or nil.
func (o *outside) oldest(f func(*session) bool) *session {
	for e := o.order.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*session); f(c) {
			return c
		}
	}
	return nil
}

// excess returns the next session to evict, or nil if all fit.
func (o *outside) excess(revision int) *session {
	switch {
	case revision == 0:
		if o.order.Len() > maxSessions || o.bytes > maxResultBytes && o.order.Len() > 1 {
			return o.order.Front().Value.(*session)
		}
	case revision == 1 && o.order.Len() > maxSessions && o.dropped > 0:
		return o.oldest((*session).ended)
	case revision == 1 && o.order.Len() > maxSessions && o.retired.Len() > 0, o.retired.Len() > maxSessions:
		return o.retired.Front().Value.(*session)
	case o.order.Len()-o.retired.Len() > maxSessions:
		return o.owners.victim()
	case o.bytes-o.large > maxResultBytes:
		return o.oldest(func(c *session) bool { return c.bytes > smallSession && c.bytes <= largeSession })
	case o.large > maxResultBytes: // a single one stays
		return o.oldest(func(c *session) bool { return c.bytes > largeSession && c.bytes < o.large })
	}
	return nil
}

// evict removes the sessions that are beyond the limits.
func (s *Sessions) evict() {
	o, revision := &s.outside, s.progress.Revision
	for c := o.excess(revision); c != nil; c = o.excess(revision) {
		if o.remove(c); revision > 0 {
			o.evictions++
		}
		s.tellEnd(c)
	}
}

// tellEnd gives the machine the step for the end of a session, if it is owed one.
func (s *Sessions) tellEnd(c *session) {
	if c.watched {
		s.current = c
		s.step(EndedStep, c.ID, nil)
		s.current, c.watched = nil, false
	}
}

// Watch asks for an EndedStep for the session whose command the present step applies. Without such a session, and in
// revision 0, it does nothing.
func (s *Sessions) Watch() {
	if s.current != nil && s.progress.Revision > 0 {
		s.current.watched = true
	}
}

// Identity returns the identity of the client that caused the present step, or "".
func (s *Sessions) Identity() string {
	if s.current == nil {
		return ""
	}
	return s.current.identity
}

// IdentityOf returns the identity of a session, which never changes, and whether there is a session with this key.
func (s *Sessions) IdentityOf(key SessionKey) (identity string, ok bool) {
	if c := s.outside.find(key); c != nil {
		return c.identity, true
	}
	return "", false
}

// applySession applies the batch of a session, which has count commands.
func (s *Sessions) applySession(a *Answer, b Batch, count int, n *note, apply func([]byte) []byte) {
	o, h := &s.outside, b.head()
	c := o.find(SessionKey{h.client, n.secret})
	if c == nil {
		a.Err = ErrForgotten
		return
	}
	limited := func(command []byte) []byte {
		result := apply(command)
		if len(result) > maxResult && s.progress.Revision > 0 {
			c.dropped, result = uint64(len(result)), nil
		}
		return result
	}
	o.use(c)
	o.count(c, -1)
	switch {
	case n.kind == retireNote: // the record stays, so that the request can be repeated
		o.retire(c)
		a.Last = c.last
		c.acknowledge(c.last)
	case c.retired:
		a.Err = ErrForgotten
	default:
		if c.acknowledge(n.acked); count > 0 {
			s.current = c
			a.Results, a.Err = c.once(h.number, count, func(skip, room int) [][]byte { return s.run(b, count, skip, room, limited) })
			s.current = nil
		}
	}
	if o.count(c, 1); c.ended() {
		s.tellEnd(c)
	}
	s.evict()
}

// ended reports whether the session applies no more commands.
func (c *session) ended() bool { return c.retired || c.dropped != 0 }

func (c *session) tooLong() error {
	return fmt.Errorf("%w: command %d was applied, but its result has %d bytes, and the limit is %d", ErrTooLong,
		c.last, c.dropped, maxResult)
}

// once takes count commands, numbered from first on. It runs those that were not applied before, and returns the results of all.
func (c *session) once(first uint64, count int, run func(skip, room int) [][]byte) ([][]byte, error) {
	switch {
	case c.dropped != 0 && first >= c.last:
		return nil, c.tooLong()
	case first > c.last+1:
		return nil, ErrGap
	case first <= c.acked(): // a late batch of a connection that the client has left
		return nil, ErrOldNumber
	}
	if applied := int(c.last + 1 - first); applied < count && c.dropped == 0 {
		results := run(applied, maxSessionBytes-c.bytes)
		c.results, c.last, c.bytes = append(c.results, results...), c.last+uint64(len(results)), c.bytes+sizeOf(results)
	}
	results := c.results[first-c.acked()-1:]
	if c.dropped != 0 && len(results) <= count {
		return slices.Clip(results[:len(results)-1]), c.tooLong()
	}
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

func (c *session) append(b []byte, revision int) []byte {
	b = appendBool(append(appendUints(b, c.ID, c.last), c.Secret[:]...), c.retired)
	if revision > 0 {
		b = appendUints(appendBool(appendText(b, c.identity), c.watched), c.dropped)
	}
	return appendResults(b, c.results)
}

func (r *reader) session(revision int) *session {
	c := &session{ID: r.uint(), last: r.uint()}
	copy(c.Secret[:], r.take(len(c.Secret)))
	if c.retired = r.bool(); revision > 0 {
		c.identity, c.watched, c.dropped = r.identity(), r.bool(), r.uint()
	}
	c.results = r.results()
	c.bytes = sizeOf(c.results)
	r.bad = r.bad || uint64(len(c.results)) > c.last || c.last > maxCounter
	return c
}
