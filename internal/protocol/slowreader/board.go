package slowreader

import (
	"maps"
	"slices"

	"stampede/wire"
)

// These are times in ns.
const (
	// noticeLifetime is how long a notice holds unless it is repeated. It leaves time for a repetition that waits in a full
	// send queue. If a true notice expires, a backlog only grows until the next one arrives.
	noticeLifetime = 5 * repeatInterval

	// waitLifetime is how long a Wait holds. A member that still waits repeats it after each Period.
	waitLifetime = 2 * Period
)

// A Gatekeeper is a *Gates, or something that guards one.
type Gatekeeper interface {
	// Owe says what this processor owes the reader of a notice.
	Owe(now int64, reader ID, n *Notice, d Debt)
	// Open says that it owes a reader nothing.
	Open(reader ID)
}

// A Board has what the reports of all members, including this processor, have said.
type Board struct {
	self  wire.ProcessorID
	gates Gatekeeper

	notices    map[ID]posted              // one for each reader that has debtors
	sendQueues map[wire.ProcessorID]int   // last Report.SendQueue of each processor; it outlasts a member, as its backlog does
	waits      map[uint16]postedWait      // last Wait for each of this processor's readers
	slowUntil  map[wire.ProcessorID]int64 // time (ns) until which each member counts as having a reader with a lasting wait
	waitsUntil int64                      // time (ns) until which some member counts as waiting for some reader
}

// posted is what the board keeps of a notice.
type posted struct {
	at       int64 // time (ns) of its arrival
	waitsFor []ID
}

// postedWait has the times (ns) until which the waits for a reader count.
type postedWait struct{ until, lastsUntil int64 }

// NewBoard returns the empty board of a processor.
func NewBoard(self wire.ProcessorID, gates Gatekeeper) *Board {
	return &Board{
		self: self, gates: gates,
		notices: map[ID]posted{}, sendQueues: map[wire.ProcessorID]int{}, waits: map[uint16]postedWait{},
		slowUntil: map[wire.ProcessorID]int64{},
	}
}

// Read applies a control message of the kind ControlReport. It ignores one that is malformed, and then returns false.
func (b *Board) Read(now int64, from wire.ProcessorID, message []byte) (ok bool) {
	var r Report
	if !r.Parse(message) {
		return false
	}
	for i := range r.Notices {
		b.post(now, ID{from, r.Notices[i].Handle}, &r.Notices[i])
	}
	for _, w := range r.Waits {
		b.postWait(now, w)
	}
	if r.SendQueue > 0 {
		b.sendQueues[from] = r.SendQueue
	}
	return true
}

func (b *Board) post(now int64, reader ID, n *Notice) {
	if len(n.Debts) == 0 {
		b.drop(reader)
		return
	}
	b.notices[reader] = posted{at: now, waitsFor: n.WaitsFor}
	if i := slices.IndexFunc(n.Debts, func(d Debt) bool { return d.Member == b.self }); i >= 0 {
		b.gates.Owe(now, reader, n, n.Debts[i])
	} else if n.First <= b.self && b.self <= n.Last {
		b.gates.Open(reader)
	}
}

func (b *Board) postWait(now int64, w Wait) {
	b.waitsUntil = now + waitLifetime
	if w.Lasts {
		b.slowUntil[w.Reader.Processor] = b.waitsUntil
	}
	if w.Reader.Processor != b.self {
		return
	}
	p := b.waits[w.Reader.Handle]
	p.until = b.waitsUntil
	if w.Lasts {
		p.lastsUntil = p.until
	}
	b.waits[w.Reader.Handle] = p
}

func (b *Board) drop(reader ID) {
	delete(b.notices, reader)
	b.gates.Open(reader)
}

// dropIf drops the notices for which a function is true. It does so in a fixed order, which keeps simulations repeatable.
func (b *Board) dropIf(isVoid func(ID) bool) {
	for _, reader := range slices.SortedFunc(maps.Keys(b.notices), compareIDs) {
		if isVoid(reader) {
			b.drop(reader)
		}
	}
}

// Enter begins a regular configuration. It drops the notices of the members that have not come along from the last one,
// because the report that has ended a notice may have been delivered without this processor.
// If some member obeys no notices, it drops all of them.
func (b *Board) Enter(members, joined []wire.Member, usesNotices bool) {
	hasComeAlong := func(id wire.ProcessorID) bool {
		isIt := func(m wire.Member) bool { return m.ID == id }
		return usesNotices && slices.ContainsFunc(members, isIt) && !slices.ContainsFunc(joined, isIt)
	}
	b.dropIf(func(reader ID) bool { return !hasComeAlong(reader.Processor) })
}

// Expire drops what no report has repeated in time. The driver calls it about once in a Period.
func (b *Board) Expire(now int64) {
	b.dropIf(func(reader ID) bool { return now-b.notices[reader].at > noticeLifetime })
	maps.DeleteFunc(b.waits, func(_ uint16, p postedWait) bool { return now >= p.until })
	maps.DeleteFunc(b.slowUntil, func(_ wire.ProcessorID, until int64) bool { return now >= until })
}

// Notices returns the number of readers that have debtors.
func (b *Board) Notices() int { return len(b.notices) }

// SendQueue returns the size of a member's send queue, or 0 if it has reported none.
func (b *Board) SendQueue(id wire.ProcessorID) int { return b.sendQueues[id] }

// SendersWait reports whether the messages of some member wait for any reader.
func (b *Board) SendersWait(now int64) bool { return now < b.waitsUntil }

// SlowMembers returns the members that have a reader for which any member has waited for some seconds, in no particular order.
func (b *Board) SlowMembers() []wire.ProcessorID { return slices.Collect(maps.Keys(b.slowUntil)) }

// IsAwaited reports whether the messages of some member wait for a reader of this processor, and whether that has lasted for
// some seconds.
func (b *Board) IsAwaited(now int64, handle uint16) (waits, lasts bool) {
	p := b.waits[handle]
	return now < p.until, now < p.lastsUntil
}

// Debtors returns the members at which a program waits for a reader, while the reader waits for that program, perhaps
// through others. So the result is empty unless the reader is in a deadlock.
func (b *Board) Debtors(reader ID) (debtors []wire.ProcessorID) {
	chain, seen := []ID{reader}, map[ID]bool{reader: true}
	for i := 0; i < len(chain); i++ {
		for _, next := range b.notices[chain[i]].waitsFor {
			if next == reader {
				debtors = append(debtors, chain[i].Processor)
			} else if !seen[next] {
				chain = append(chain, next)
				seen[next] = true
			}
		}
	}
	return debtors
}
