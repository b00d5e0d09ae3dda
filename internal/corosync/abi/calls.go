package abi

// Library is the library that a connection belongs to.
type Library uint8

// The libraries. Their numbers are not those of guarantees, which a program might leave in a hello.
const (
	LibraryCPG Library = iota + 16
	LibraryQuorum
	LibraryVotequorum
	LibraryCmap
	LibraryCmapStats // libcmap with the map of statistics, which is empty
	LibraryCfg
)

// The results of calls. They are values of cs_error_t.
const (
	OK              = 1
	ErrLibrary      = 2
	ErrTryAgain     = 6
	ErrInvalidParam = 7
	ErrNoMemory     = 8
	ErrBadHandle    = 9
	ErrBusy         = 10
	ErrAccess       = 11
	ErrNotExist     = 12
	ErrNameTooLong  = 13
	ErrExist        = 14
	ErrNameNotFound = 17
	ErrNoResources  = 18
	ErrNotSupported = 19
	ErrMessage      = 22
	ErrNoSections   = 27
)

// The calls. Their comments give the words in brackets and then the data; the answer follows the arrow. Names and keys have no
// final zero byte unless that is said.
const (
	CallNodeID = iota + 1 // → [nodeid]; for every library

	CallCPGJoin    // [flags of the model] name
	CallCPGLeave   // no arguments
	CallCPGMembers // name → [nodeid, pid, 0] for each of at most MaxCPGMembers members
	CallCPGGroups  // [iteration type] name → [nodeid, pid, length of the name] for each entry, and their names in a row

	CallCmapGet     // key → [type] value
	CallCmapSet     // [type, length of the key] key and value; numbers are in the host's byte order, and a string ends at its first zero byte, if any
	CallCmapDelete  // key
	CallCmapAdd     // [1 or -1] key
	CallCmapNext    // [length of the prefix] prefix and the previous key, if any → [type, length of the value] key
	CallCmapTrack   // [number that the library chooses, kinds of changes] key or prefix; an empty one stands for all keys
	CallCmapUntrack // [number]

	CallCfgTrack      // [1 to start, 0 to stop]
	CallCfgShutdown   // [flags]
	CallCfgReply      // [1 for yes, 0 for no]
	CallCfgKill       // [nodeid] reason
	CallCfgAddresses  // [nodeid, or 0 for this host] → [4 or 6] for each address, and 16 bytes for each, of which IPv4 uses the first
	CallCfgNodeStatus // [nodeid] → [reachable, and MaxLinks times: enabled, connected, mtu] source and destination of each link, as texts with zero bytes
	CallCfgReload     // no arguments
	CallCfgReopenLogs // no arguments
)

// The events.
const (
	// [numbers of members, left and joined; nodeid, pid and reason of each of these; origin of each member's messages] name
	EventCPGChange = iota + 1
	// [nodeid and seq (two words) of the ring, nodeids of its members]
	EventCPGRing
	// [number of the track, kind of change, new type, new length, old type, old length] new and old value, each padded to a
	// multiple of 8 bytes, and the key with a zero byte
	EventCmapChange
	// [flags]
	EventCfgShutdown
)

// Limits that programs know from the headers.
const (
	MaxCPGName    = 128
	MaxCPGMembers = 128
	MaxLinks      = 8
)
