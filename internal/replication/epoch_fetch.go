package replication

import (
	"bytes"
	"slices"
)

// fetch is the state of a replica that lacks entries of the epoch. The replica requests them from a peer that has adopted the epoch,
// and requests more after each answer. If the peer no longer has the entries, it sends its snapshot.
type fetch struct {
	waits bool  // whether the next request for missing data (a Want) is held back: until the last is answered, or after a damaged snapshot
	since int64 // time (ns) of the last request for missing data (a Want), reply or damaged snapshot; the timeout counts from here
	tries int   // number of consecutive unanswered requests for missing data (Wants), which selects the replica to ask next

	asked   uint32 // processor ID of the replica that has got the last Want
	busy    bool   // whether a command of that replica has been delivered since then
	repeats int    // number of Wants that were repeated for that reason since the last answer

	coming   SnapshotInfo // snapshot whose parts are arriving from another replica; its Index is 0 if there is none
	source   uint32       // processor ID of the replica that has sent the latest snapshot or entries; 0 = none yet
	damaged  []uint32     // processor IDs of the replicas whose snapshots arrived damaged or stopped arriving; others are asked first
	arrived  int64        // number of bytes of the incoming snapshot that have arrived
	stored   int64        // number of bytes of the incoming snapshot that the application has stored
	received SnapshotInfo // snapshot that has arrived completely, but is not installed yet; its Index is 0 if there is none
}

// storing reports whether the application has to store parts of a snapshot before more can come.
func (f *fetch) storing() bool {
	return f.coming.Index != 0 && (f.stored < f.arrived || f.arrived == f.coming.Bytes)
}

func (f *fetch) end() { f.waits, f.coming, f.damaged = false, SnapshotInfo{}, nil }

// maxRepeats is how often a Want is repeated to a silent supplier whose commands still arrive.
const maxRepeats = 8

// silent handles the timeout of a Want. While a snapshot arrives, its source is asked twice before it is given up: any other replica would
// send its own snapshot, from the beginning.
//
// The answer of a replica that sends commands may just wait behind them. To ask another one would double the transfer,
// and a Call would make all replicas send their commands again. So the first such timeouts do not count.
func (f *fetch) silent() {
	f.waits = false
	if f.busy && f.repeats < maxRepeats {
		f.repeats++
		return
	}
	f.tries++
	if f.coming.Index != 0 && f.tries == 2 {
		f.damaged = append(f.damaged, f.source)
	}
}

// noteCommand notes that a command of a replica was delivered.
func (f *fetch) noteCommand(from uint32) { f.busy = f.busy || from == f.asked }

func (s *SnapshotInfo) same(t *SnapshotInfo) bool {
	return s.Index == t.Index && s.Sum == t.Sum && s.Bytes == t.Bytes
}

// want asks for what this replica lacks to follow the epoch (rule 9).
func (e *epoch) want() {
	f := &e.fetch
	copies := e.fetchesCopy() && f.received.Index == 0
	if e.exchange.phase != open || f.waits || !copies && (e.follows || e.ledger.busy()) {
		return
	}
	if e.obsolete(&f.coming) {
		f.coming = SnapshotInfo{}
	}
	if f.storing() {
		return
	}
	to := e.source()
	if to == 0 {
		return // somebody will say soon that it has adopted
	}
	m := want{epoch: e.exchange.number, snapshot: f.coming.Index, sum: f.coming.Sum, offset: uint64(f.arrived)}
	if copies {
		m.askForCopy(e.ledger.repair.until)
	} else if n := len(e.fetched); n > 0 {
		m.ends = []position{{e.fetched[n-1].Epoch, e.reached()}}
	} else if m.ends = e.ledger.log.endsFrom(e.ledger.Committed); e.located {
		m.ends = m.ends[:1+slices.IndexFunc(m.ends, func(p position) bool { return p.index >= e.verified })]
		m.ends[len(m.ends)-1].index = e.verified
	}
	f.waits, f.since = true, e.env.now
	f.asked = to
	f.busy = false
	if f.tries < 2 {
		e.stall.restart()
	}
	e.out.send(wantMessage, to, &m)
}

// copyTries is how often a replica is asked for a copy before the next one. It must take a snapshot first, and not all
// should do that at once.
const copyTries = 20

// source chooses whom to ask: the one whose data arrive already, the owner of the base, which
// adopts the epoch at once, and then those who have said that they have adopted it.
func (e *epoch) source() uint32 {
	var list []uint32
	for _, id := range append([]uint32{e.fetch.source, e.exchange.base.from}, e.env.members...) {
		adopted := id == e.exchange.base.from || e.accepted(id) != 0
		if id != e.env.Self && adopted && slices.Contains(e.env.members, id) && !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	if e.fetchesCopy() {
		list = slices.DeleteFunc(list, func(id uint32) bool { return slices.Contains(e.ledger.repair.tried, id) })
	}
	if len(list) == 0 {
		return 0
	}
	damaged := func(id uint32) bool { return slices.Contains(e.fetch.damaged, id) }
	if good := slices.DeleteFunc(slices.Clone(list), damaged); len(good) > 0 {
		list = good
	} else {
		e.fetch.damaged = nil // all are asked again
	}
	tries := e.fetch.tries
	if e.fetch.coming.Index != 0 {
		tries /= 2
	} else if e.fetchesCopy() {
		tries /= copyTries
	}
	return list[tries%len(list)]
}

// deadline returns when the last Want times out.
func (e *epoch) deadline() int64 {
	if !e.fetch.waits {
		return never
	}
	return e.fetch.since + e.env.StallTimeout/2
}

func (e *epoch) tick() {
	if e.fetch.waits && e.env.now >= e.deadline() {
		e.fetch.silent()
	}
}

func (e *epoch) take(o *Output) { o.Parts = drain(o.Parts, &e.parts) }

// heard notes an answer to the last Want.
func (e *epoch) heard(last bool) {
	f := &e.fetch
	f.since, f.waits, f.tries = e.env.now, f.waits && !last, 0
	f.repeats = 0
	e.stall.restart()
}

// onPiece takes entries of the epoch. Those that are committed go into the log at once, and stay there whatever
// comes. The others wait until they reach the epoch's Open.
func (e *epoch) onPiece(from uint32, m piece) {
	if !e.exchange.isOpen(m.epoch) || e.follows {
		return
	}
	if m.after.index <= e.ledger.Committed && e.ledger.log.contradicts(m.after) {
		e.out.fail(e.ledger.forked(m.after.index))
		return
	}
	if !e.located && m.after.index >= e.verified && e.ledger.log.has(m.after) {
		e.verified, e.located = m.after.index, true
	}
	if m.after.index > e.reached() {
		return
	}
	e.fetched = slices.Grow(e.fetched, len(m.entries))
	for i, entry := range m.entries {
		if m.after.index+uint64(i) == e.reached() {
			entry.Body = e.bodies.Clone(entry.Body, LogBlock)
			e.fetched = append(e.fetched, entry)
		}
	}
	if e.fetch.coming.Index == 0 {
		e.fetch.source = from
	}
	e.heard(m.last)
	e.keepCommitted(min(m.committed, e.reached()))
	e.adopt()
	e.acceptFetched()
}

// keepCommitted puts the entries of the epoch up to k, which are committed, into the log (rule 12). The log loses its own
// end only from the first entry on that differs: entries after k may be accepted here, and committed by that.
func (e *epoch) keepCommitted(k uint64) {
	for len(e.fetched) > 0 && e.ledger.log.has(position{e.fetched[0].Epoch, e.verified + 1}) {
		e.verified++
		e.fetched = e.fetched[1:]
	}
	if k > e.verified {
		n := k - e.verified
		e.ledger.replace(e.verified, e.fetched[:n], k, e.exchange.lineage, 0)
		e.verified, e.fetched = k, e.fetched[n:]
	} else if k > e.ledger.Committed {
		e.ledger.commit(k)
	}
}

// onPart takes the next part of a snapshot.
func (e *epoch) onPart(from uint32, m part, data []byte) {
	f := &e.fetch
	if !e.exchange.isOpen(m.epoch) || e.follows && !e.fetchesCopy() || e.obsolete(&m.snapshot) {
		return
	}
	if !m.snapshot.same(&f.coming) && m.offset == 0 {
		f.coming, f.source, f.arrived, f.stored = m.snapshot, from, 0, 0
	}
	n := int64(len(data))
	if !m.snapshot.same(&f.coming) || int64(m.offset) != f.arrived || n == 0 || n > f.coming.Bytes-f.arrived {
		return
	}
	e.parts = append(e.parts, Part{f.coming, f.arrived, len(data), bytes.Clone(data)})
	f.arrived += n
	e.heard(m.last)
}

func (e *epoch) partsStored(s SnapshotInfo, bytes int64) {
	if f := &e.fetch; s.same(&f.coming) {
		f.stored = bytes
		if bytes == 0 {
			f.damaged = append(f.damaged, f.source)
			f.coming, f.arrived = SnapshotInfo{}, 0
			f.waits, f.since = true, e.env.now
		}
		e.stall.restart()
	}
}

func (e *epoch) received(s SnapshotInfo) {
	if s.same(&e.fetch.coming) {
		e.fetch.received, e.fetch.coming = s, SnapshotInfo{}
	}
}

// install puts a received snapshot in the place of the log up to there (rule 12). What it has is committed, so this is
// possible whenever an epoch is open here that this replica has not adopted. Before that, its log may be the
// base. It returns the snapshot's index if the state is to be restored from it, and otherwise 0.
func (e *epoch) install() (restored uint64) {
	s := e.fetch.received
	if s.Index == 0 || e.exchange.phase != open || e.follows {
		return 0
	}
	e.fetch.received = SnapshotInfo{}
	if s.Index <= e.ledger.Committed {
		return 0
	}
	if e.ledger.log.has(position{s.Epoch, s.Index}) { // the snapshot's entries have arrived in the meantime
		e.ledger.commit(s.Index)
	} else {
		e.ledger.noteCopyFrom(e.fetch.source)
		e.ledger.install(s, e.exchange.lineage)
		restored = s.Index
	}
	e.verified = max(e.verified, s.Index) // The log may have accepted later entries, which no fetch may replace.
	e.located = false
	e.fetched = nil
	e.adopt()
	return restored
}
