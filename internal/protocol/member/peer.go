package member

import (
	"net/netip"

	"stampede/internal/protocol/links"
	"stampede/wire"
)

// peer is what is known of another processor.
type peer struct {
	id wire.ProcessorID

	// The peer's present life. A peer that is not confirmed (challenges.go) is only expected, or known from relayed rows.
	incarnation uint64         // start time of the peer's current run, which distinguishes its restarts; 0 = the peer was never heard of
	address     netip.AddrPort // address by which the peer is known, though it may have others on further links; invalid = unknown
	paths       *links.Peer    // network paths on which the peer has answered a Challenge (liveness check) in its current run; nil = none
	confirmed   bool
	challenge   uint32 // sequence number of the peer's next Challenge (liveness check), so that answers to earlier ones do not count
	ended       uint64 // highest incarnation (start time) among the peer's earlier runs; 0 if none is known

	peerRow
	peerJoin
	omittedSince int64 // time (ns) since which the computed membership leaves out this peer, a healthy member; 0 = it is not left out

	// From the peer's own datagrams, not from relayed rows:
	lastHeard   int64 // time (ns) of the last sign of life from the peer itself, in this run or an earlier one; 0 = none
	heard       int64 // time (ns) of the peer's last sign of life, plus local stalls since; 0 = it counts as unheard until its next one
	lost        bool  // whether the peer was given up as failed, and has not been heard since
	excluded    bool  // whether the peer was dropped from the configuration without having asked to leave, and is not back yet
	falseAlarms falseAlarms
	delay       delay
	warnings
	multicast multicastState
	filter    filterState
	probes    probes

	second struct { // a second processor that uses the peer's id at another address; see noteSecond
		address netip.AddrPort
		since   int64 // time (ns) at which a second processor with the peer's id was first confirmed; 0 = none, or already reported
	}
}

// warnings are the problems with a peer that were reported to operators.
type warnings struct {
	refused   string // reason why this processor cannot work with the peer; empty = it can
	refusedAt int64  // time (ns) at which a Join or Beacon of the peer was last refused as incompatible
	differs   string // warning about a timing setting in which the peer differs from this processor; empty = no difference is known
}

// peerRow is the latest row of a peer, which others may have relayed.
type peerRow struct {
	version   uint32
	learned   int64 // time (ns) at which the peer's list of processors that it hears first arrived in its current run
	renewed   int64 // time (ns) at which a newer version of the peer's list of processors that it hears last arrived
	refreshed int64 // time (ns) at which the peer's list of processors that it hears last arrived; local stalls and installations advance it
	hears     []wire.ProcessorID
	config    wire.ConfigID
}

// peerJoin is what a peer has said of itself in its last Join.
type peerJoin struct {
	seen          wire.ConfigID
	maxVersion    uint8 // highest version of the wire format that the peer understands; 0 = unknown
	datagramBytes uint16
	window        uint32
	history       uint32
	keys          wire.KeyState
	leaving       bool // whether the peer has announced its departure, and has sent no Join or Beacon since
	begun         bool // whether the peer has been in a configuration with others, or in any under StartTogether; see hearing_startup.go
	waits         bool // whether the peer waits for more processors before it forms its first configuration; see hearing_startup.go
}

// name returns the address by which a peer is known, if it is confirmed at the address a. Otherwise it
// returns a. p may be nil.
func (p *peer) name(a netip.AddrPort) netip.AddrPort {
	if p != nil && p.confirmed && a != p.address && p.paths.Has(a) {
		return p.address
	}
	return a
}

// nextChallenge returns the number of the Challenge that the peer must answer next. p is nil for a
// processor that is not known.
func (p *peer) nextChallenge() uint32 {
	if p == nil {
		return 0
	}
	return p.challenge
}

// seemsFar reports whether a peer's round trip must be measured again: the peer has answered late, but too
// few times to be sure.
func (p *peer) seemsFar() bool {
	return p.delay.doubtful || 0 < p.delay.late && p.delay.late < enoughLateAnswers
}
