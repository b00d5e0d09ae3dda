package corosync

import (
	"slices"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/protocol/quorum"
)

// parseMembers reads a list such as "1 2'", where the prime marks a host that has only been down.
func parseMembers(list string) (members []evs.Member, onlyDown []evs.ProcessorID) {
	for word := range strings.FieldsSeq(list) {
		id := evs.ProcessorID(word[0] - '0')
		members = append(members, evs.Member{ID: id})
		if strings.HasSuffix(word, "'") {
			onlyDown = append(onlyDown, id)
		}
	}
	return members, onlyDown
}

// votesOf returns the settings of host 1 in a cluster whose hosts have these votes.
func votesOf(device uint32, hosts ...uint32) quorum.Settings {
	s := quorum.Settings{Votes: hosts[0], Expected: device, DeviceVotes: device, HostVotes: map[uint32]uint32{}}
	for i, votes := range hosts {
		s.HostVotes[uint32(i+1)] = votes
		s.Expected += votes
	}
	return s
}

func TestWhoLosesAMerge(t *testing.T) {
	three, five := votesOf(0, 1, 1, 1), votesOf(0, 1, 1, 1, 1, 1)
	twoAndDevice, fourAndDevice, lastManStanding := votesOf(1, 1, 1), votesOf(1, 1, 1, 1, 1), votesOf(2, 1, 1, 1)
	twoNode := votesOf(0, 1, 1)
	twoNode.TwoNode = true
	tieBreaker := func(host uint32) quorum.Settings {
		s := votesOf(0, 1, 1, 1, 1)
		s.BreakTies = true
		s.Tie.Host = host
		return s
	}
	for _, test := range []struct {
		name     string
		settings quorum.Settings
		winners  string // members of host 1's last ring with a result, if that was quorate
		part     string // hosts that come from the ring of host 1
		joined   string
		loses    bool
	}{
		{name: "a host leaves", settings: three, winners: "1 2 3", part: "1"},
		{name: "a frozen host returns", settings: three, winners: "1 2 3", part: "1", joined: "2 3", loses: true},
		{name: "a minority returns", settings: three, part: "1", joined: "2 3", loses: true},
		{name: "two minorities meet", settings: five, part: "1", joined: "2", loses: true},
		{name: "a majority with a result", settings: three, winners: "1 2", part: "1 2", joined: "3"},
		{name: "a majority without a result", settings: three, winners: "1 2 3", part: "1 2", joined: "3"},
		{name: "a majority that waits for all", settings: three, part: "1 2", joined: "3"},
		{name: "a majority has shrunk unnoticed", settings: five, winners: "1 2 3", part: "1 2", joined: "4 5", loses: true},
		{name: "one host has most votes", settings: votesOf(0, 3, 1, 1), winners: "1 2 3", part: "1", joined: "2 3"},
		{name: "most hosts have few votes", settings: votesOf(0, 1, 1, 3), winners: "1 2 3", part: "1 2", joined: "3", loses: true},

		{name: "the device has not answered", settings: twoAndDevice, winners: "1 2", part: "1", joined: "2", loses: true},
		{name: "the device has refused", settings: twoAndDevice, part: "1", joined: "2", loses: true},
		{name: "the device has voted", settings: twoAndDevice, winners: "1", part: "1", joined: "2"},
		{name: "the device has not answered a half", settings: fourAndDevice, winners: "1 2 3 4", part: "1 2", joined: "3 4", loses: true},
		{name: "the device has voted for a half", settings: fourAndDevice, winners: "1 2", part: "1 2", joined: "3 4"},
		{name: "a majority needs no device", settings: fourAndDevice, winners: "1 2 3 4", part: "1 2 3", joined: "4"},
		{name: "the device outweighs most hosts", settings: lastManStanding, winners: "1 2 3", part: "1 2", joined: "3", loses: true},

		{name: "the half with the tie breaker", settings: tieBreaker(2), winners: "1 2 3 4", part: "1 2", joined: "3 4"},
		{name: "the half without it", settings: tieBreaker(3), winners: "1 2 3 4", part: "1 2", joined: "3 4", loses: true},
		{name: "two_node lets both sides win", settings: twoNode, winners: "1 2", part: "1", joined: "2"},
		{name: "no quorum provider", winners: "1 2 3", part: "1", joined: "2 3"},

		{name: "the only peer restarts", settings: twoAndDevice, winners: "1 2", part: "1", joined: "2'"},
		{name: "all peers restart", settings: three, winners: "1 2 3", part: "1", joined: "2' 3'"},
		{name: "one peer restarts, and one dies", settings: three, winners: "1 2 3", part: "1", joined: "2'"},
		{name: "a restart beside a returning loser", settings: five, winners: "1 2 3", part: "1 2", joined: "3' 4"},
		{name: "a restarted peer comes with a loser", settings: three, winners: "1 2 3", part: "1", joined: "2' 3"},
		{name: "a restarted peer comes with rivals", settings: five, winners: "1 2 3 4 5", part: "1", joined: "2' 3 4 5", loses: true},
		{name: "a restart does not help a loser", settings: twoAndDevice, part: "1", joined: "2'", loses: true},
	} {
		joined, onlyDown := parseMembers(test.joined)
		part, _ := parseMembers(test.part)
		winners, _ := parseMembers(test.winners)
		merge := &evs.ConfigChange{Kind: evs.Regular, Members: slices.Concat(part, joined), Joined: joined}
		if loses := losesMerge(merge, onlyDown, nodeIDs(winners), quorum.New(1, test.settings).Forecast()); loses != test.loses {
			t.Errorf("%s: the part loses: %v, want %v", test.name, loses, test.loses)
		}
	}
}

func TestDoubtsBelongToOneProcess(t *testing.T) {
	s := &Service{doubts: doubts{processes: map[Process]processDoubt{}}}
	conn := func(pid uint32, seen int) *Conn { return &Conn{s: s, process: Process{PID: pid, SeenPID: seen}} }
	first, second, watcher := conn(1, 100), conn(1, 100), conn(1, 100)
	first.BeginDoubt()
	second.BeginDoubt()
	if conn(1, 200).Doubts() || conn(2, 100).Doubts() {
		t.Error("a process that shares only one ID doubts")
	}
	first.EndDoubt()
	if !watcher.Doubts() {
		t.Error("the process does not doubt, although its second handle does")
	}
	second.EndDoubt()
	if watcher.Doubts() || len(s.doubts.processes) > 0 {
		t.Errorf("doubts remain: %v", s.doubts.processes)
	}
}

// The process may have been stopped since it has asked.
func TestOnlyANewDoubtForgetsThatTheProcessHasAsked(t *testing.T) {
	d, p := doubts{processes: map[Process]processDoubt{}}, Process{PID: 1}
	d.add(p, 2)
	d.noteAsked(p)
	if d.add(p, -1); !d.of(p).asked {
		t.Error("the end of one doubt forgets it")
	}
	if d.add(p, 1); d.of(p).asked {
		t.Error("a new doubt remembers it")
	}
}
