package daemon

import (
	"cmp"
	"slices"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/wire"
)

// router encodes events, and gives them to the queues of their receivers. It implements evs.Router. Consecutive
// events for the same receivers form a batch, so that 1,000 receivers cost little for each event.
type router struct {
	*ringPoller // poller of the clients' request rings, which supplies the method Poll of evs.Router
	counters    *counters

	to      []evs.Outlet // queues of the clients that receive the present batch of events
	groups  []evs.Group  // destination groups of the last message routed; empty if the receivers have changed since then
	runs    batch        // the present batch of events, encoded for clients with a ring: one record may hold several messages
	singles batch        // the present batch of events, encoded for clients with a socket: one record for each message
	spent   int          // estimated cost of the writes to clients since the last Flush, in bytes copied; see loopBudget

	// Scratch memory.
	unserved []unserved
	encoded  []wire.Group
	parts    [][]byte
}

// batch is a sequence of records for some queues.
type batch struct {
	queues []*queue
	events int
	parts  [][]byte // the batch's encoded events as a list of byte slices, except for the newest bytes, which are in buf[cut:]
	bytes  int      // total length in bytes of the slices in the batch's list of parts
	buf    []byte   // buffer into which the batch's records are encoded, except for the payloads that are referenced in place for rings
	cut    int
}

// unserved is a queue whose transport has taken only the first bytes of a batch, perhaps none.
type unserved struct {
	*queue
	taken int
}

// Route implements evs.Router.
func (r *router) Route(to []evs.Outlet, e *evs.Event, run int) {
	if e.Kind != evs.Deliver {
		to = r.routeToLibraries(to, e)
	}
	r.address(to)
	if e.Kind == evs.Deliver {
		r.addMessages(e, run > 0)
	}
	for _, b := range []*batch{&r.runs, &r.singles} {
		if len(b.queues) == 0 {
			continue
		}
		if e.Kind != evs.Deliver {
			b.buf = appendEvent(b.buf, e)
		}
		if b.events += max(run, 1); b.bytes+len(b.buf)-b.cut >= batchBytes {
			r.pass(b)
		}
	}
}

// addMessages adds a message or a run to both forms of the batch.
func (r *router) addMessages(e *evs.Event, isRun bool) {
	m := ipc.Message{Run: isRun, Sender: wire.ProcessorID(e.Sender), Incarnation: e.Incarnation, Number: e.Number, Payload: e.Payload}
	if !isRun {
		m.Guarantee, m.Origin = uint8(e.Guarantee-evs.Unordered), e.SenderHandle
	}
	if e.Payload == nil {
		r.parts = e.AppendParts(r.parts[:0])
		m.Parts = r.parts
	}
	if m.SameGroups = slices.Equal(e.Groups(), r.groups); !m.SameGroups {
		r.groups, r.encoded = append(r.groups[:0], e.Groups()...), appendGroups(r.encoded[:0], e.Groups())
		m.Groups = r.encoded
	}
	if len(r.runs.queues) > 0 {
		r.runs.addInPlace(&m)
	}
	if len(r.singles.queues) > 0 {
		r.singles.addSingly(&m)
	}
}

// Flush implements evs.Router.
func (r *router) Flush() {
	r.pass(&r.runs)
	r.pass(&r.singles)
	r.spent = 0
}

// address begins a new batch, unless the present one has these receivers.
func (r *router) address(to []evs.Outlet) {
	if slices.Equal(to, r.to) {
		return
	}
	r.pass(&r.runs)
	r.pass(&r.singles)
	r.to, r.groups = append(r.to[:0], to...), r.groups[:0]
	r.runs.queues, r.singles.queues = r.runs.queues[:0], r.singles.queues[:0]
	for _, o := range to {
		switch q := o.(*queue); {
		case q.muted:
		case q.runs:
			r.runs.queues = append(r.runs.queues, q)
		default:
			r.singles.queues = append(r.singles.queues, q)
		}
	}
}

// pass gives a batch to its queues, and empties it.
func (r *router) pass(b *batch) {
	if b.events == 0 {
		return
	}
	b.addPart(nil)
	r.counters.Events.Add(uint64(b.events * len(b.queues)))
	r.counters.EventBytes.Add(uint64(b.bytes) * uint64(len(b.queues)))
	rest := r.unserved[:0]
	for _, q := range b.queues {
		q.events.Add(uint64(b.events))
		taken := 0
		if r.spent < loopBudget {
			var cost int
			taken, cost = q.writeDirectly(b.parts)
			r.spent += cost
		}
		if taken < b.bytes {
			rest = append(rest, unserved{q, taken})
		}
	}
	r.unserved = rest
	slices.SortFunc(rest, compareOwners)
	for len(rest) > 0 {
		n := 1
		for n < len(rest) && compareOwners(rest[0], rest[n]) == 0 {
			n++
		}
		storeOnce(b.parts, rest[:n])
		rest = rest[n:]
	}
	clear(b.parts)
	b.events, b.parts, b.bytes, b.buf, b.cut = 0, b.parts[:0], 0, b.buf[:0], 0
	if cap(b.buf) > keptBytes {
		b.buf = nil
	}
}

// compareOwners returns 0 for queues that can share blocks of memory.
func compareOwners(a, b unserved) int {
	switch {
	case a.hold == b.hold:
		return cmp.Compare(a.account.uid, b.account.uid)
	case a.hold:
		return 1
	}
	return -1
}

// storeOnce makes one copy of a batch, and appends it to the queues of one owner.
func storeOnce(parts [][]byte, list []unserved) {
	a := list[0].account
	var only *account
	if len(list) == 1 {
		only = a
	}
	pieces, ok := a.memory.store(a.uid, only, parts, len(list))
	for _, q := range list {
		if ok {
			q.push(pieces, q.taken)
		} else {
			q.account.evict(noMemory)
		}
	}
}

// addInPlace adds a message or a run. A long payload stays in the processor's memory until pass copies it.
func (b *batch) addInPlace(m *ipc.Message) {
	var pad []byte
	b.buf, pad = m.AppendHead(b.buf)
	if len(m.Payload) < minPartBytes {
		b.buf = append(b.buf, m.Payload...)
	} else {
		b.addPart(m.Payload)
	}
	for _, part := range m.Parts {
		b.addPart(part)
	}
	b.buf = append(b.buf, pad...)
}

// addPart adds bytes without copying them.
func (b *batch) addPart(part []byte) {
	for _, p := range [][]byte{b.buf[b.cut:], part} {
		if len(p) > 0 {
			b.parts, b.bytes = append(b.parts, p), b.bytes+len(p)
		}
	}
	b.cut = len(b.buf)
}

// addSingly adds a record for each message of m.
func (b *batch) addSingly(m *ipc.Message) {
	if !m.Run {
		b.buf = m.AppendTo(b.buf)
		return
	}
	one := *m
	one.Run = false
	var f wire.Message
	for frames := wire.NewFrameReader(m.Payload, m.Number); frames.NextMessage(&f); {
		one.Guarantee, one.Origin, one.Number, one.Payload = uint8(f.Guarantee), f.Origin, f.Number, f.Body
		b.buf = one.AppendTo(b.buf)
		one.SameGroups, one.Groups = true, nil
	}
}
