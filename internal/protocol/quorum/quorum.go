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
// TwoNode and SetExpected give it up on purpose.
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
	Votes      uint32 // votes of this host
	Expected   uint32 // votes of all hosts and the device; 0 = every configuration is quorate
	TwoNode    bool   // one vote is enough, unless the cluster turns out to have more than two hosts
	WaitForAll bool   // the first quorum needs all hosts
	TieBreaker uint32 // ID of the host whose part is quorate with exactly half of the votes; 0 = none
	Version    uint64 // version of the settings, which is only passed on in reports

	DeviceVotes       uint32
	DeviceTimeout     int64 // ns for which a poll holds
	DeviceSyncTimeout int64 // ns that a new configuration waits for the first poll
}

// Ring identifies a configuration.
type Ring struct {
	Node uint32 // lowest ID of the members
	Seq  uint64
}

// Result is the count of one configuration.
type Result struct {
	Ring     Ring
	Members  []uint32 // sorted; must not be changed
	Quorate  bool
	Votes    uint32 // votes that are present
	Needed   uint32
	Expected uint32
}

// Machine is the quorum of one host. After each call, the caller multicasts what Outgoing returns, in
// agreed order, and it calls Step at the Deadline.
type Machine struct {
	self     uint32
	settings Settings
	own      Report
	sent     Report            // own, as Outgoing last returned it
	members  []uint32          // members of the configuration own.ring
	reports  map[uint32]Report // latest reports of the other members in that configuration
	deadline int64             // time at which the device counts as dead, if it is alive
	replaced uint32            // expected votes that a reload has replaced in this configuration; others may still report them
	result   Result
	lowered  bool // result.Expected is what an operator has set
}

// New returns the quorum of the host self, which is not quorate.
func New(self uint32, s Settings) *Machine {
	m := &Machine{self: self, reports: map[uint32]Report{}}
	m.own.set(WaitsForAll, s.WaitForAll)
	m.Configure(s)
	return m
}

// Configure replaces the settings, and what SetExpected and SetVotes have changed.
func (m *Machine) Configure(s Settings) {
	m.settings, m.replaced = s, max(m.replaced, m.own.Expected)
	m.own.Votes, m.own.Expected, m.own.Version = s.Votes, s.Expected, s.Version
	m.own.set(lowered, false)
	m.own.set(WaitsForAll, m.own.Has(WaitsForAll) && s.WaitForAll)
	m.count()
}

// Change begins a configuration. The caller must not change members, which are sorted.
func (m *Machine) Change(now int64, ring Ring, members []uint32) {
	if m.Decided() {
		if m.result.Expected > m.replaced || m.lowered { // a host that has seen a larger cluster keeps expecting it
			m.own.Expected = m.result.Expected
		}
		m.own.set(lowered, m.lowered && m.own.Expected < m.settings.Expected)
		m.own.set(wasQuorate, m.result.Quorate)
	}
	m.own.ring, m.members, m.replaced = ring, members, 0
	clear(m.reports)
	m.own.set(DeviceVotes, false)
	if m.own.Has(DeviceAlive) && !m.own.Has(awaitsDevice) { // further changes do not prolong the wait
		m.own.set(awaitsDevice, true)
		m.deadline = now + m.settings.DeviceSyncTimeout
	}
	m.count()
}

// Decided reports whether Result is that of the latest configuration.
func (m *Machine) Decided() bool { return m.members != nil && m.result.Ring == m.own.ring }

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

// count updates the result, unless a report or a vote that could change it is still to come.
func (m *Machine) count() {
	if len(m.reports) != len(m.members)-1 {
		return
	}
	s := &m.settings
	r := Result{Ring: m.own.ring, Members: m.members}
	var some Flags             // flags that at least one member has
	var highest, active uint32 // highest expected votes of all members, and of those that could act before
	for _, id := range m.members {
		report, _ := m.Report(id)
		r.Votes += report.Votes
		some |= report.Flags
		highest = max(highest, report.Expected)
		if report.Has(lowered | wasQuorate) {
			active = max(active, report.Expected)
		}
		if !report.Has(WaitsForAll) {
			m.own.set(WaitsForAll, false)
		}
	}
	if some&lowered != 0 { // a host that returns does not take away the quorum that an operator has given
		highest = active
	}
	withDevice := r.Votes + s.DeviceVotes
	if withDevice >= highest {
		m.own.set(WaitsForAll, false)
	}
	device := m.own.Flags
	if m.own.Has(MasterWins) {
		device = some
	}
	if device&DeviceVotes != 0 {
		r.Votes = withDevice
	}
	r.Expected = max(highest, r.Votes)
	r.Needed = m.needed(r.Expected)
	possible := !m.own.Has(WaitsForAll) && withDevice >= r.Needed
	r.Quorate = s.Expected == 0 || possible && r.Votes >= r.Needed
	if !r.Quorate && possible && device&awaitsDevice != 0 && !m.Decided() {
		return // an early "not quorate" would stop the services of a part that is about to win
	}
	m.result, m.lowered = r, some&lowered != 0
}

// needed returns the votes with which the present members are quorate.
func (m *Machine) needed(expected uint32) uint32 {
	switch s := &m.settings; {
	case s.TwoNode && len(m.members) <= 2 && expected <= s.Expected:
		return 1
	case slices.Contains(m.members, s.TieBreaker):
		return (expected + 1) / 2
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
	if ring != m.own.ring {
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
