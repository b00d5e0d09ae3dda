package replication

import (
	"cmp"
	"fmt"
	"slices"
)

// exchange is how replicas agree on the log to go on with, and on the number of a new epoch.
type exchange struct {
	env    *env
	out    *outbox
	ledger *ledger

	phase    phase
	round           // the present exchange; a new one replaces it
	calls    uint64 // number of Calls that this replica has sent
	called   bool   // whether its first Call has been delivered
	intruder uint64 // Config.Life of a second replica that was started later on this processor and will end; 0 = none
	running  uint64 // lineage that a new replica has heard running while it waited for a rival; 0 = none
	listening
}

type phase uint8

const (
	awaitingCall phase = iota // the replica ignores ordered messages until a Call or a new configuration starts an exchange of log states
	collecting                // the replica collects the other replicas' log states, to choose the log for a new epoch
	promising
	open
)

// round is one exchange, and the epoch that it leads to.
type round struct {
	name         exchangeName
	number       uint64         // number of the epoch; 0 until the exchange is decided
	floor        uint64         // highest epoch promised by the replica that requested this exchange; 0 if a new configuration began the exchange
	states       []state        // the replicas' reports of their logs, in the order of delivery, up to the one that decides the exchange
	participants []uint32       // processor IDs of all replicas that have reported their logs in this exchange, even after its decision
	revisions    map[uint32]int // highest revision of each replica that has offered one in this exchange
	lineage      uint64         // ID of the service's history: the first that a replica reports in the exchange, or else a new one; 0 = none yet
	sets         []voterSet     // sets of voters, in each of which the exchange needs a majority
	base         state          // report of the replica whose log the new epoch continues
	settled      uint64         // highest committed log index in the replicas' reports, up to the one that decides the exchange
	prolonged    bool           // whether the exchange has needed more States than release 0.10.0 and older wait for
	founding     bool           // whether the exchange creates the service: all first voters have reported, and no report has a log entry
	promised     []uint32       // processor IDs of the replicas whose promise to join the new epoch has been delivered
	owesPromise  bool           // whether this replica must still send its promise to join the new epoch, once the epoch's number is on disk
	wanted       uint64         // exchange.running when the exchange began; if it is not 0, the States of other lineages are ignored
	foundersErr  error          // error that names replicas that were started with different lists of first voters; nil if all agree
}

// enter changes the phase, and with it the lineage whose messages count. A new replica has that of the service from the
// end of the exchange on, though it has nothing of the log yet: another service with the same name may have epochs with
// the same numbers.
func (x *exchange) enter(p phase) {
	if x.phase = p; p == promising || p == open {
		x.out.setLineage(x.lineage)
	} else {
		x.out.setLineage(x.ledger.Lineage)
	}
}

// isOpen reports whether an epoch is open, and has this number.
func (x *exchange) isOpen(epoch uint64) bool { return x.phase == open && x.number == epoch }

// call begins a new exchange at all replicas, when it is delivered.
func (x *exchange) call() {
	if x.wanted != 0 { // joining that history has failed, so it may run no longer
		x.running = 0
	}
	x.calls++
	name := exchangeName{called: true, number: x.calls, life: x.env.Life, replica: x.env.Self}
	// A new replica calls all histories, because the one that it has begun to join may be gone.
	joining := x.out.lineage
	x.out.setLineage(x.ledger.Lineage)
	x.out.send(callMessage, 0, &call{name, x.ledger.Promised})
	x.out.setLineage(joining)
}

func (x *exchange) onCall(from uint32, m call) {
	switch name := m.exchange; {
	case from != x.env.Self:
	case name.life == x.env.Life:
		x.called = true
	case x.called && name.number == 1:
		x.intruder = name.life
	}
}

// begin starts a new exchange. The State describes the log in memory, even if it is not on disk yet. A replica that
// loses entries in a crash sends a new State when it restarts.
func (x *exchange) begin(name exchangeName, floor uint64) {
	if x.ledger.Lineage != 0 {
		x.running = 0
	}
	x.round = round{name: name, floor: floor, wanted: x.running, states: x.states[:0], revisions: map[uint32]int{}}
	x.enter(collecting)
	if v := x.env.Versions; v.Max > 0 && v.Revision > 0 {
		x.out.send(revisionMessage, 0, &revisionOffer{name, v.Revision})
	}
	x.listen()
}

func (x *exchange) onRevision(from uint32, m revisionOffer) {
	if m.exchange == x.name {
		x.revisions[from] = m.revision
	}
}

func (x *exchange) tellState() {
	l := x.ledger
	x.out.send(stateMessage, 0, &state{exchange: x.name, life: x.env.Life, Head: l.Head, last: l.log.last(), sets: l.log.sets})
}

// onState takes the States in the order of their delivery, until there is a majority. That is the same
// State at all replicas, so they all come to the same result. Later States are ignored.
func (x *exchange) onState(m state) {
	if m.exchange != x.name {
		return
	}
	if m.from == x.env.Self && m.life != x.env.Life {
		if x.called && m.life != x.intruder {
			x.out.fail(fmt.Errorf("%w, %d: start only one there, and give two services different names", ErrSecond,
				x.env.Self))
		}
		return
	}
	if !slices.Contains(x.participants, m.from) {
		x.participants = append(x.participants, m.from)
	}
	if x.phase != collecting || slices.ContainsFunc(x.states, func(s state) bool { return s.from == m.from }) {
		return
	}
	if x.wanted != 0 && m.lineage != 0 && m.lineage != x.wanted {
		return
	}
	if x.lineage == 0 {
		x.lineage = m.lineage
	} else if m.lineage != 0 && m.lineage != x.lineage {
		return
	}
	x.states = append(x.states, m)
	if x.decide() {
		x.promise()
	}
}

// decide chooses the base: the log with the newest last entry, or the longest of these. It reports whether a
// majority has sent a State. Only replicas with Counts set are counted. A majority is needed in the voter set at
// the last committed entry, and in each later set in the base, because these may be committed, too.
func (x *exchange) decide() bool {
	x.base, x.settled = x.states[0], 0
	for _, s := range x.states {
		if newer(&s, &x.base) {
			x.base = s
		}
		x.settled = max(x.settled, s.Committed)
	}
	x.sets = inForce(x.base.sets, x.settled)
	x.founding = false
	if x.base.last.index == 0 {
		if x.sets = x.founders(); x.foundersErr != nil {
			return false
		}
		if x.wanted != 0 { // this replica may have ignored a State with data
			return false
		}
		// The founders have nothing, and neither has any replica that they have heard: see listening.
		x.founding = !slices.ContainsFunc(x.sets[0].ids, func(id uint32) bool { return x.state(id) == nil }) && len(x.sets[0].ids) > 0
	}
	if x.founding {
		return true
	}
	if !majority(x.sets, x.counts) {
		return false
	}
	if sets := inForce(x.base.sets, x.committedInBase()); !majority(sets, x.counts) {
		x.sets = sets
		x.prolonged = true
		return false
	}
	return true
}

// counts reports whether a replica has sent a State that counts toward a majority.
func (x *exchange) counts(id uint32) bool {
	s := x.state(id)
	return s != nil && s.Counts
}

// committedInBase returns the index up to which the States prove that the base is committed. Only a log that ends in the same
// epoch is sure to be a prefix of it. Another one may have committed a different entry where the base has a change of the voters.
// Once the voters at this index have a majority, the base has all committed entries, so x.settled holds for it, too.
func (x *exchange) committedInBase() (index uint64) {
	for _, s := range x.states {
		if s.last.epoch == x.base.last.epoch {
			index = max(index, s.Committed)
		}
	}
	return index
}

// promiseName returns the name of the exchange in Promises. If it was prolonged, replicas of older releases may have
// chosen another base. A different name keeps each side from counting the Promises of the other.
func (x *exchange) promiseName() exchangeName {
	name := x.name
	if x.prolonged {
		name.life = ^name.life
	}
	return name
}

func newer(a, b *state) bool {
	return cmp.Or(cmp.Compare(a.last.epoch, b.last.epoch), cmp.Compare(a.last.index, b.last.index), cmp.Compare(b.from, a.from)) > 0
}

func (x *exchange) state(id uint32) *state {
	if i := slices.IndexFunc(x.states, func(s state) bool { return s.from == id }); i >= 0 {
		return &x.states[i]
	}
	return nil
}

// founders returns the list of founders. Replicas that are no founders may have an empty one.
func (x *exchange) founders() []voterSet {
	var first *state
	for i := range x.states {
		switch s := &x.states[i]; {
		case len(s.sets[0].ids) == 0:
		case first == nil:
			first = s
		case !slices.Equal(s.sets[0].ids, first.sets[0].ids):
			x.foundersErr = fmt.Errorf("%w: processor %d has %v, processor %d has %v", ErrFounders, first.from, first.sets[0].ids, s.from, s.sets[0].ids)
		}
	}
	if first == nil {
		return []voterSet{{}}
	}
	return first.sets[:1]
}

// promise ends the exchange and chooses the new epoch: one more than any number promised before. A replica with
// Counts set promises to join no lower epoch, and sends Promise when that is on disk. Any two majorities share a
// replica, so no epoch is opened twice.
func (x *exchange) promise() {
	l := x.ledger
	number := x.floor
	for _, s := range x.states {
		number = max(number, s.Promised)
	}
	x.number = number + 1
	if x.prolonged { // The epoch must differ from one that older releases may open: see promiseName.
		x.number++
	}
	if x.lineage == 0 {
		x.lineage = newLineage(0, x.base.life, sumOf(x.sets[0].ids))
	}
	if l.Lineage != 0 && l.Lineage != x.lineage { // the others found a service, though this replica has a log
		x.enter(awaitingCall)
		return
	}
	x.enter(promising)
	founder := x.founding && slices.Contains(x.sets[0].ids, x.env.Self)
	if founder && !x.foundersListened() { // only replicas that are no founders were given the list
		x.firstVoters = x.sets[0].ids
		x.call()
		return
	}
	if (l.Counts || founder) && l.Promised < x.number {
		x.owesPromise = true
		l.promise(x.number, x.lineage)
	}
}

// tellPromise sends Promise if the disk has a number so great that this replica cannot promise this one again after a restart.
func (x *exchange) tellPromise() {
	if x.phase == promising && x.owesPromise && x.ledger.disk.promised >= x.number {
		x.owesPromise = false
		x.out.send(promiseMessage, 0, &promise{x.promiseName(), x.number})
	}
}

// onPromise opens the epoch with the Promise that makes a majority, at the same place in the order for all. It reports
// whether it has done so.
func (x *exchange) onPromise(from uint32, m promise) bool {
	if x.phase != promising || m.exchange != x.promiseName() || slices.Contains(x.promised, from) {
		return false
	}
	x.promised = append(x.promised, from)
	switch l, last := x.ledger, x.base.last; {
	case !majority(x.sets, func(id uint32) bool { return slices.Contains(x.promised, id) }):
	case l.Promised > x.number:
		// Promised in another exchange: this replica cannot take part, so it calls for a higher epoch.
		x.enter(awaitingCall)
		x.call()
	case last.index < l.Committed || last.index == l.Committed && l.log.contradicts(last):
		x.out.fail(l.forked(last.index))
	default:
		x.enter(open)
	}
	return x.phase == open
}

// voters returns the sets whose majorities an exchange needs, as far as they are known yet.
func (x *exchange) voters() []voterSet {
	if len(x.states) == 0 {
		return x.ledger.log.sets
	}
	return x.sets
}
