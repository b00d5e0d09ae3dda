package quorum

import (
	"encoding/binary"
	"slices"
)

// Report is the state of a host, as it tells the other members.
type Report struct {
	Ring       Ring
	Votes      uint32
	Expected   uint32
	TieBreaker uint32
	Version    uint64 // version number of the reporting host's settings (config_version in corosync.conf)
	Flags
}

// Flags are the bits of a Report.
type Flags uint32

// The flags.
const (
	WaitsForAll Flags = 1 << iota // the host withholds the quorum, because it has neither seen all hosts nor met a host that has
	DeviceRegistered
	DeviceAlive     // the host's quorum device has polled within its timeout
	DeviceVotes     // the host's quorum device casts its vote for this configuration
	MasterWins      // the vote of any member's quorum device counts at this host
	awaitsDevice    // the host's quorum device is alive, but has not polled in this configuration yet
	wasQuorate      // the host was quorate when this configuration began
	expectedLowered // an operator has set the host's expected votes below the configured number
	tieDisputed     // hosts have named different tie-breaker hosts, and no majority has agreed on one since
)

// Has reports whether one of the flags in some is set.
func (f Flags) Has(some Flags) bool { return f&some != 0 }

func (f *Flags) set(some Flags, on bool) {
	if *f &^= some; on {
		*f |= some
	}
}

// message is what hosts exchange, in little-endian order. Later versions may append fields, and add kinds.
type message struct {
	Kind   uint32
	Node   uint32 // ID of the host whose votes a setVotes message changes; unused in other kinds
	Report        // the sender's vote report; a setExpected message fills in only Expected, and a setVotes message only Votes, with the new value
}

// Kinds of messages.
const (
	report = iota + 1
	setExpected
	setVotes
)

func (m message) bytes() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, m) // fails only for types without a fixed size
	return b
}

// Outgoing returns this host's report if the other members do not have it yet, or else nil.
func (m *Machine) Outgoing() []byte {
	if m.members == nil || m.own == m.sent {
		return nil
	}
	m.sent = m.own
	return message{Kind: report, Report: m.own}.bytes()
}

// SetExpected returns the message that makes all members expect so many votes. It returns nil if more
// are present, or if the configuration would lose its quorum.
func (m *Machine) SetExpected(expected uint32) []byte {
	if r := &m.result; expected < max(r.Votes, 1) || expected > MaxVotes || r.Quorate && m.needed(expected) > r.Votes {
		return nil
	}
	return message{Kind: setExpected, Report: Report{Expected: expected}}.bytes()
}

// SetVotes returns the message that gives a member so many votes. It returns nil if there is no such
// member, or if the configuration would not have the votes for a quorum then.
func (m *Machine) SetVotes(id, votes uint32) []byte {
	old, known := m.Report(id)
	if !known || votes > MaxVotes || m.result.Votes+votes < m.result.Needed+old.Votes {
		return nil
	}
	return message{Kind: setVotes, Node: id, Report: Report{Votes: votes}}.bytes()
}

// Receive takes a message that a member has multicast. It returns false if the message is malformed.
func (m *Machine) Receive(from uint32, b []byte) bool {
	var in message
	if _, err := binary.Decode(b, binary.LittleEndian, &in); err != nil || in.Votes > MaxVotes {
		return false
	}
	switch {
	case in.Kind == report && from != m.self && in.Ring == m.own.Ring && slices.Contains(m.members, from):
		m.reports[from] = in.Report
	case in.Kind == setExpected:
		m.own.Expected, m.obsolete = in.Expected, 0
		m.own.set(expectedLowered, in.Expected < m.settings.Expected)
	case in.Kind == setVotes && in.Node == m.self:
		m.own.Votes = in.Votes
	}
	m.count()
	return true
}
