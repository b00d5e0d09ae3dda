// Package quorum decides whether a part of a cluster has enough votes to act. Its answers are those of Corosync's
// votequorum, except where docs/corosync.md names a difference.
//
// When a configuration begins, each member multicasts a Report with its votes, the votes that it expects of the whole
// cluster, and whether it was quorate. A member that has all reports counts:
//
//	expected = its own number, or that of a quorate member if it was not quorate; at least the votes that are present
//	needed   = a majority of its expected votes, and of those of each member that was quorate
//	quorate  = the members' votes, and those of the quorum device, are at least needed
//
// Invariant: two hosts in configurations without a common member are never Decided and quorate at the same time. It
// holds if the hosts start with the same settings, and the arbiter of the quorum device votes for one part at a time.
// TwoNode and the commands of an operator give it up on purpose.
//
// count.go counts, tie.go lets one of two halves win, reload.go changes the settings without breaking the invariant,
// device.go takes the votes of a quorum device, forecast.go tells before the count who cannot win, and
// message.go has the reports and the operator's commands.
package quorum

// Majority returns the least number of votes that is more than half of expected.
func Majority(expected uint32) uint32 { return expected/2 + 1 }

// MaxVotes is the highest number of votes in a setting or a report. Sums of a configuration fit into 32 bits.
const MaxVotes = 1 << 20

// Settings are those of one host.
type Settings struct {
	Votes    uint32 // number of votes that this host contributes to the quorum
	Expected uint32 // votes that the host expects of the whole cluster at first; 0 = every configuration is quorate
	TwoNode  bool   // whether one vote is enough for the quorum while there are at most two members
	// WaitForAll keeps a host that is not quorate from becoming so, until all expected votes are present or it meets
	// a quorate host.
	WaitForAll bool
	Tie        TieRule
	BreakTies  bool   // whether the half with the host that Tie chooses is quorate
	Version    uint64 // version number of the settings, which other hosts are told; it does not affect the count

	HostVotes map[uint32]uint32 // votes of each listed host, by ID; Configure compares them with the earlier ones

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
	Ring        Ring
	Members     []uint32 // IDs of the hosts in the configuration, ascending; the caller must not change the slice
	Quorate     bool
	Votes       uint32 // votes that the configuration has, including those of this host's quorum device if it votes
	Needed      uint32 // votes that give the quorum without the help of a tie breaker
	Expected    uint32
	Highest     uint32 // highest expected votes of this host and of the members that were quorate
	DeviceVotes uint32 // votes that the quorum device can cast
}

// Machine is the quorum of one host. After each call, the caller multicasts what Outgoing returns, in
// agreed order, and it calls Step at the Deadline.
type Machine struct {
	self     uint32
	settings Settings
	own      Report
	sent     Report            // this host's report as it was last handed out for sending, to detect changes
	members  []uint32          // IDs of the hosts in the latest configuration, ascending; nil before the first one
	reports  map[uint32]Report // latest report of each other host that is or was a member, by host ID
	shrunk   int               // number of members by which the latest configuration is smaller than the one before
	result   Result
	reload   reload

	// offered is the highest number of expected votes that a quorate member has announced since the last count, or 0.
	offered uint32
	// leastNeeded keeps the needed votes from falling when a member that expected more has left.
	leastNeeded uint32
	// outgrown turns TwoNode off: since its last reload, the host has learned that the cluster is larger.
	outgrown    bool
	deviceVotes uint32 // votes that the quorum device can cast
	needsDevice bool   // whether the last count found that the members win only with the votes of the quorum device
	deadline    int64  // time (ns) at which a quorum device that is alive counts as dead, unless it polls again
}

// New returns the quorum of the host self, which is not Decided.
func New(self uint32, s Settings) *Machine {
	m := &Machine{self: self, settings: s, reports: map[uint32]Report{}, deviceVotes: s.DeviceVotes}
	m.own = Report{Votes: s.Votes, Expected: s.Expected, Configured: s.Expected, Revised: s.Expected, Version: s.Version}
	m.own.set(WaitsForAll, s.WaitForAll)
	m.own.TieBreaker = s.Tie.Host
	m.own.set(tieUnknown, s.Tie.Lowest || s.Tie.Highest)

	// A host that is quorate alone says so in its first configuration, whether or not that has other members.
	m.Change(0, Ring{}, []uint32{self})
	m.members = nil
	return m
}

// Change begins a configuration. The caller must not change members, which are sorted.
func (m *Machine) Change(now int64, ring Ring, members []uint32) {
	m.interruptReload()
	m.nominate(members)
	m.own.Ring, m.members, m.shrunk = ring, members, len(m.members)-len(members)
	m.announce(m.result.Quorate)
	m.awaitDevice(now)
	m.count()
}

// announce makes the next report say whether this host is quorate, which members that are not quorate then act on.
func (m *Machine) announce(quorate bool) {
	m.own.set(wasQuorate, quorate)
	m.own.Announcement++
}

// Decided reports whether Result is that of the latest configuration.
func (m *Machine) Decided() bool { return m.members != nil && m.result.Ring == m.own.Ring }

// OthersUndecided reports whether this host is Decided, while another member may still wait for its quorum device.
func (m *Machine) OthersUndecided() bool {
	return m.Decided() && m.needsDevice && m.any(func(r Report) bool { return r.Has(awaitsDevice) })
}

// Result returns the count of the last configuration that was decided.
func (m *Machine) Result() Result { return m.result }

// Report returns the latest report of a host that is or was a member, and whether there is one.
func (m *Machine) Report(id uint32) (Report, bool) {
	if id == m.self {
		return m.own, true
	}
	r, ok := m.reports[id]
	return r, ok
}
