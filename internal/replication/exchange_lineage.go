package replication

import (
	"fmt"
	"slices"
)

// stranger handles a message from a replica with another lineage. If the founders were others, that is another service with the same name,
// and the two ignore each other. Otherwise, this replica fails with ErrLineage if an operator has restarted the service there (see Override).
//
// The same founders can also found a service twice: if it began with one voter, and that one has lost its disk, it begins again, though
// others have the log. Then it ends as soon as it hears that it votes there, too. If it has more voters by then, the smaller side ends.
func (x *exchange) stranger(from uint32, kind messageKind, lineage uint64, r *reader) (answered bool) {
	if x.ledger.Lineage == 0 {
		return false // this replica is new, and has chosen the other history
	}
	theirs, own := generation(lineage), generation(x.ledger.Lineage)
	related, isDurable := lineage&0xffff == x.ledger.Lineage&0xffff, kind == durableMessage
	if related && isDurable && theirs == own && !slices.Contains(x.twins, from) {
		x.twins = append(x.twins, from)
	}
	again := related && theirs == own && kind == stateMessage && x.votesAlso(r)
	switch {
	case again || related && (theirs > own || len(x.twins) > max(1, x.ownVoters())):
		x.out.fail(fmt.Errorf("%w: the replica on processor %d has %016x, this one has %016x; to join the others, "+
			"move the directory away, and start with an empty one and without a list of voters", ErrLineage, from,
			lineage, x.ledger.Lineage))
	case isDurable && x.phase != open:
		x.other = from
	case kind == callMessage: // the sender asks who is there, and must learn of this history
		x.tellState()
		return true
	}
	return false
}

func (x *exchange) forgetStrangers() { x.twins, x.other = nil, 0 }

// votesAlso reports whether this replica is the only voter of its history, and one of several in the history that a State tells of.
func (x *exchange) votesAlso(r *reader) bool {
	m := r.state()
	return !r.bad && slices.Equal(x.ledger.log.voters(), []uint32{x.env.Self}) &&
		slices.ContainsFunc(m.sets, func(s voterSet) bool { return len(s.ids) > 1 && slices.Contains(s.ids, x.env.Self) })
}

// ownVoters returns how many voters of this lineage are in the configuration, as far as is known.
func (x *exchange) ownVoters() (n int) {
	for _, id := range x.ledger.log.voters() {
		if slices.Contains(x.env.members, id) && !slices.Contains(x.twins, id) {
			n++
		}
	}
	return n
}

// misled reports whether a message comes from another service with the same name, which this replica, if it is new, was not meant for.
// It hears nothing of the other one then: all that take part in an exchange must count the same States.
func (x *exchange) misled(from uint32, lineage uint64) bool {
	if x.ledger.Lineage != 0 || lineage == 0 || len(x.env.Founders) == 0 || sumOf(x.env.Founders) == lineage&0xffff {
		return false
	}
	x.foundersErr = fmt.Errorf("%w: this one with %v, "+
		"and a service with this name that began with other voters runs on processor %d: "+
		"give two services different names; to join that one, start without a list of voters", ErrFounders,
		x.env.Founders, from)
	return true
}

// newLineage returns a lineage. It has how many times an operator has restarted the service with Override (16 bits), a random
// number (32), and a checksum of the founders (16).
func newLineage(generation, random, founders uint64) uint64 {
	return generation<<48 | max(1, random&0xffffffff)<<16 | founders&0xffff
}

func generation(lineage uint64) uint64 { return lineage >> 48 }

// sumOf returns the checksum of a list of founders.
func sumOf(ids []uint32) (sum uint64) {
	for _, id := range ids {
		sum = (sum + uint64(id)) * 0x9e3779b97f4a7c15
	}
	return sum >> 48
}
