// Package quorum decides whether a part of a cluster has enough votes to act.
//
// When a configuration begins, each member multicasts a Report with its votes and the votes that it
// expects of the whole cluster. A member that has all reports counts:
//
//	expected = the highest that a member reports, and at least the votes that are present
//	needed   = expected/2 + 1
//	quorate  = the members' votes, and those of the quorum device, are at least needed
//
// A quorum device is a program on each host that asks an arbiter outside the cluster, and polls with
// the answer. Its vote holds for one configuration, at its own host, and until DeviceTimeout.
//
// Invariant: two hosts in configurations without a common member are never Decided and quorate at the same
// time. It holds if the hosts have the same settings, and the arbiter votes for one part at a time.
// TwoNode, SetExpected and SetVotes give it up on purpose.
//
// Hosts reload their settings at different times. So a host keeps the highest expected votes that it has
// counted, also against its own reload while the absent hosts could be quorate with the old number. And if
// members report different tie breakers, they use none until a majority agrees.
package quorum

import (
	"math"
	"slices"
)

// Majority returns the least number of votes that is more than half of expected.
func Majority(expected uint32) uint32 { return expected/2 + 1 }

// MaxVotes is the highest number of votes in a setting or a report. Sums of a configuration fit into 32 bits.
const MaxVotes = 1 << 20

// Settings are those of one host.
type Settings struct {
	Votes      uint32 // number of votes that this host contributes to the quorum
	Expected   uint32 // total votes of all hosts and the quorum device; 0 = every configuration is quorate
	TwoNode    bool   // whether one vote is enough for the quorum while there are at most two members, and no more votes than configured
	WaitForAll bool   // whether this host withholds the quorum until it has once seen all expected votes, or met a host that has
	TieBreaker uint32 // ID of the host whose partition is quorate with exactly half of the votes, if the hosts agree on it; 0 = none
	Version    uint64 // version number of the settings, which is passed on to the other hosts and does not affect the count

	DeviceVotes       uint32
	DeviceTimeout     int64 // ns for which the quorum device's vote stays valid after each poll
	DeviceSyncTimeout int64 // ns for which a new configuration waits for the quorum device's first poll
}

// Ring identifies a configuration.
type Ring struct {
	Node uint32 // lowest host ID among the configuration's members
	Seq  uint64
}

// Result is the count of one configuration.
type Result struct {
	Ring     Ring
	Members  []uint32 // IDs of the hosts in the configuration, ascending; the caller must not change the slice
	Quorate  bool
	Votes    uint32 // votes that the configuration has, including those of the quorum device if it votes
	Needed   uint32
	Expected uint32
}

// Machine is the quorum of one host. After each call, the caller multicasts what Outgoing returns, in
// agreed order, and it calls Step at the Deadline.
type Machine struct {
	self     uint32
	settings Settings
	own      Report
	sent     Report            // this host's vote report as it was last handed out for sending, to detect changes
	members  []uint32          // IDs of the hosts in the latest configuration, ascending; nil before the first one
	reports  map[uint32]Report // latest vote report of each other member of the current configuration, by host ID
	deadline int64             // time (ns) at which the quorum device counts as dead unless it polls again; valid only while it is alive
	obsolete uint32            // highest expected votes that a reload has replaced, until a count expects no more than the new setting; 0 = none
	result   Result
	lowered  bool // whether, at the last count, some member reported that an operator had lowered its expected votes
}

// New returns the quorum of the host self, which is not quorate.
func New(self uint32, s Settings) *Machine {
	m := &Machine{self: self, reports: map[uint32]Report{}}
	m.Configure(s)
	return m
}

// Configure replaces the settings, and what SetExpected and SetVotes have changed.
func (m *Machine) Configure(s Settings) {
	if s.WaitForAll != m.settings.WaitForAll { // a quorate host has nothing to wait for
		m.own.set(WaitsForAll, s.WaitForAll && !m.result.Quorate)
	}
	m.own.set(tieDisputed, m.own.Has(tieDisputed) || m.members != nil && s.TieBreaker != m.settings.TieBreaker)
	m.settings, m.obsolete = s, max(m.obsolete, m.own.Expected)
	m.own.Votes, m.own.Expected, m.own.Version, m.own.TieBreaker = s.Votes, s.Expected, s.Version, s.TieBreaker
	m.own.set(expectedLowered, false)
	m.count()
}

// Change begins a configuration. The caller must not change members, which are sorted.
func (m *Machine) Change(now int64, ring Ring, members []uint32) {
	if m.Decided() {
		m.own.Expected = m.result.Expected
		m.own.set(expectedLowered, m.lowered && m.own.Expected < m.settings.Expected)
		m.own.set(wasQuorate, m.result.Quorate)
	} else {
		m.own.Expected = max(m.own.Expected, m.result.Expected)
	}
	m.own.Ring, m.members = ring, members
	clear(m.reports)
	m.own.set(DeviceVotes, false)
	if m.own.Has(DeviceAlive) && !m.own.Has(awaitsDevice) { // further changes do not prolong the wait
		m.own.set(awaitsDevice, true)
		m.deadline = now + m.settings.DeviceSyncTimeout
	}
	m.count()
}

// Decided reports whether Result is that of the latest configuration.
func (m *Machine) Decided() bool { return m.members != nil && m.result.Ring == m.own.Ring }

// Result returns the count of the last configuration that was decided.
func (m *Machine) Result() Result { return m.result }

// Report returns the latest report of a member, and whether there is one.
func (m *Machine) Report(id uint32) (Report, bool) {
	if id == m.self {
		return m.own, true
	}
	r, ok := m.reports[id]
	return r, ok
}

// tally is the sum of the members' reports.
type tally struct {
	votes    uint32 // sum of the members' votes, without those of the quorum device
	expected uint32
	any, all Flags // flags that are set in at least one member's report, and flags that are set in every member's report
	sameTie  bool  // whether all members name the same tie-breaker host
}

func (m *Machine) sumReports() tally {
	t := tally{all: ^Flags(0), sameTie: true}
	var active uint32 // highest expected votes among the members that were quorate, or whose number an operator has lowered
	for _, id := range m.members {
		r, _ := m.Report(id)
		t.votes, t.expected = t.votes+r.Votes, max(t.expected, r.Expected)
		t.any, t.all = t.any|r.Flags, t.all&r.Flags
		t.sameTie = t.sameTie && r.TieBreaker == m.own.TieBreaker
		if r.Has(expectedLowered | wasQuorate) {
			active = max(active, r.Expected)
		}
	}
	if t.any.Has(expectedLowered) { // a host that returns does not take away the quorum that an operator has given
		t.expected = active
	}
	return t
}

// count updates the result, unless a report or a vote that could change it is still to come.
func (m *Machine) count() {
	if len(m.reports) != len(m.members)-1 {
		return
	}
	s, t := &m.settings, m.sumReports()
	withDevice := t.votes + s.DeviceVotes
	if !t.all.Has(WaitsForAll) || withDevice >= t.expected {
		m.own.set(WaitsForAll, false)
	}
	device := m.own.Flags
	if m.own.Has(MasterWins) {
		device = t.any
	}
	r := Result{Ring: m.own.Ring, Members: m.members, Votes: t.votes}
	if device.Has(DeviceVotes) {
		r.Votes = withDevice
	}
	r.Expected = max(t.expected, r.Votes)
	m.own.set(tieDisputed, !t.sameTie || t.any.Has(tieDisputed) && r.Votes < Majority(r.Expected))
	r.Needed = m.needed(r.Expected)
	canWin := !m.own.Has(WaitsForAll) && withDevice >= r.Needed
	r.Quorate = s.Expected == 0 || canWin && r.Votes >= r.Needed
	if !r.Quorate && canWin && device.Has(awaitsDevice) && !m.Decided() {
		return // an early "not quorate" would stop the services of a part that is about to win
	}
	m.result, m.lowered = r, t.any.Has(expectedLowered)
	m.dropObsolete()
}

// dropObsolete returns to the expected votes of a reload, as soon as the absent hosts cannot be quorate with the number before it.
func (m *Machine) dropObsolete() {
	s, r := &m.settings, &m.result
	absentLose := r.Quorate || 2*r.Votes == r.Expected && s.TieBreaker == 0 && !m.own.Has(tieDisputed)
	if r.Expected <= s.Expected {
		m.obsolete = 0
	} else if absentLose && s.Expected < m.own.Expected && m.own.Expected <= m.obsolete {
		m.own.Expected = s.Expected
		m.count()
	}
}

// needed returns the votes with which the present members are quorate.
func (m *Machine) needed(expected uint32) uint32 {
	switch s := &m.settings; {
	case s.TwoNode && len(m.members) <= 2 && expected <= s.Expected:
		return 1
	case slices.Contains(m.members, s.TieBreaker) && !m.own.Has(tieDisputed):
		return expected - expected/2
	}
	return Majority(expected)
}

// CancelWait ends the wait for all hosts.
func (m *Machine) CancelWait() {
	m.own.set(WaitsForAll, false)
	m.count()
}

// RegisterDevice tells whether this host has a quorum device.
func (m *Machine) RegisterDevice(registered bool) {
	m.own.set(DeviceRegistered, registered)
	if !registered {
		m.own.set(DeviceAlive|DeviceVotes|awaitsDevice|MasterWins, false)
	}
	m.count()
}

// SetMasterWins tells whether the vote of any member's device counts at this host.
func (m *Machine) SetMasterWins(allow bool) {
	m.own.set(MasterWins, allow)
	m.count()
}

// Poll takes the answer of the registered device. It returns false if that is for another configuration.
func (m *Machine) Poll(now int64, ring Ring, vote bool) bool {
	if ring != m.own.Ring {
		return false
	}
	m.own.set(DeviceAlive, true)
	m.own.set(DeviceVotes, vote)
	m.own.set(awaitsDevice, false)
	m.deadline = now + m.settings.DeviceTimeout
	m.count()
	return true
}

// Deadline returns when Step must be called, or math.MaxInt64.
func (m *Machine) Deadline() int64 {
	if !m.own.Has(DeviceAlive) {
		return math.MaxInt64
	}
	return m.deadline
}

// Step withdraws the vote of a device that has not polled in time.
func (m *Machine) Step(now int64) {
	if now >= m.Deadline() {
		m.own.set(DeviceAlive|DeviceVotes|awaitsDevice, false)
		m.count()
	}
}
