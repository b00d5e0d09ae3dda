package abi

// The calls of libquorum and libvotequorum, described like those in calls.go.
const (
	CallQuorumGet     = iota + 64 // → [quorate, type of the quorum]
	CallQuorumTrack               // [flags, context (two words)]; for both libraries; the context of libquorum is its model
	CallQuorumUntrack             // no arguments; for both libraries

	CallVotesInfo        // [nodeid, or 0 for this host] → [the nine numbers of struct votequorum_info] name of the device
	CallVotesSetExpected // [votes]
	CallVotesSet         // [nodeid, votes]

	CallDeviceRegister   // name
	CallDeviceUnregister // name
	CallDeviceRename     // [length of the old name] old and new name
	CallDevicePoll       // [vote, nodeid and seq (two words) of the ring] name
	CallDeviceMasterWins // [allow] name
)

// The events of libquorum and libvotequorum.
const (
	// [quorate, nodeid and seq (two words) of the ring, nodeids of its members]
	EventQuorum = iota + 64
	// [nodeid and seq (two words) of the ring; numbers of members, joined and left; nodeids of these]; only model 1 has a callback
	EventQuorumNodes
	// [context (two words), quorate, nodeid and state of each host]
	EventVotesQuorum
	// [context (two words), expected votes]
	EventVotesExpected
	// [context (two words), nodeid and seq (two words) of the ring, nodeids of its members]
	EventVotesNodes
)

// MaxDeviceName is the length of the longest name of a quorum device, without a zero byte.
const MaxDeviceName = 254
