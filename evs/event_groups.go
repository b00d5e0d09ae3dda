package evs

import "stampede/internal/protocol/groups"

// GroupMember is one handle that has joined a group, with the program that it belongs to.
// Processor and Handle together identify it. A program that joins a group with two handles is two
// members.
type GroupMember struct {
	Processor Member
	Handle    uint16 // Handle.ID of the handle that has joined the group; unique only at its processor
	PID       int    // process ID of the program that has joined the group, from HandleOptions.PID
	Name      string // name of the program that has joined the group, from HandleOptions.Name
}

// GroupChange tells that programs have joined or left a group. All lists are sorted by processor
// and handle. They must not be changed.
type GroupChange struct {
	Group  Group
	Reason Reason
	// Members are all members after the change.
	Members []GroupMember
	// Joined are those that were not members before.
	Joined []GroupMember
	// Left are those that are no longer members.
	Left []GroupMember
}

// Reason is why programs have joined or left a group. It is the same for all programs in one
// GroupChange.
type Reason uint8

const (
	// JoinedGroup means that a program has called Join.
	JoinedGroup = Reason(groups.Joined)
	// LeftGroup means that a program has called Leave.
	LeftGroup = Reason(groups.Left)
	// HandleClosed means that a program has closed its handle without leaving the group, or
	// that the program has ended.
	HandleClosed = Reason(groups.Ended)
	// ProcessorLeft means that a processor leaves the cluster, with all its programs.
	ProcessorLeft = Reason(groups.ProcessorLeft)
	// ProcessorFailed means that a processor is not in the new configuration: it has failed,
	// or the network is broken. A processor can also be in both configurations and have missed
	// messages between them. Then its programs leave with this reason, and join again with
	// ProcessorJoined before the same Regular event.
	ProcessorFailed = Reason(groups.ProcessorFailed)
	// ProcessorJoined means that a processor has come to the configuration, with its programs.
	ProcessorJoined = Reason(groups.ProcessorJoined)
)

// String returns the reason as words that follow the name of a program.
func (r Reason) String() string { return nameOf(reasonNames[:], int(r), "reason") }

var reasonNames = [...]string{JoinedGroup: "joined", LeftGroup: "left", HandleClosed: "ended",
	ProcessorLeft: "processor left", ProcessorFailed: "processor failed", ProcessorJoined: "processor joined"}

func groupMembers(list []groups.Member) []GroupMember {
	out := make([]GroupMember, len(list))
	for i, m := range list {
		out[i] = GroupMember{memberOf(m.Processor), m.Handle, int(m.PID), m.Name}
	}
	return out
}
