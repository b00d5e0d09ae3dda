package abi

// Library is the library that a connection belongs to.
type Library uint8

// The libraries. Their numbers are not those of guarantees, which a program might leave in a hello.
const (
	LibraryCPG Library = iota + 16
	LibraryQuorum
	LibraryVotequorum
	LibraryCmap
	LibraryCmapStats // the library libcmap, opened on Corosync's map of statistics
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

// The calls. Their comments give the Words of a Record in brackets, and then its Data. Names and keys have no final zero byte
// unless the comment says so.
const (
	CallNodeID = iota + 1 // call that asks for this host's node ID, from any library; answer: [nodeid]

	CallCPGJoin    // call that joins a process group; arguments: [flags of the CPG model], group name
	CallCPGLeave   // call that leaves the process group that the connection has joined; no arguments
	CallCPGMembers // call that lists a group's members; argument: group name; answer: [nodeid, pid, 0] for each, up to MaxCPGMembers
	// Arguments: [iteration type], group name. Answer: [nodeid, pid, length of the name] for each entry, then the names in a row.
	CallCPGGroups // call that lists process groups and their members

	CallCmapGet // call that reads a key of the configuration map; argument: key; answer: [type], value
	// Arguments: [type, length of the key], key, value. Numbers are in the host's byte order, and a string ends at its first
	// zero byte, if it has one.
	CallCmapSet    // call that sets a key of the configuration map
	CallCmapDelete // call that deletes a key of the configuration map; argument: key
	CallCmapAdd    // call that increments or decrements an integer in the configuration map; arguments: [1 or -1], key
	// Arguments: [length of the prefix], prefix, the previous key if any. Answer: [type, length of the value], key.
	CallCmapNext // call that returns the next key with a given prefix, to iterate over the configuration map
	// Arguments: [id that the library chooses, kinds of changes], key or prefix. An empty key stands for all keys.
	CallCmapTrack   // call that subscribes to changes of keys in the configuration map
	CallCmapUntrack // call that cancels a subscription to changes of keys; argument: [id of the subscription]

	CallCfgTrack    // call that subscribes to requests to shut down the daemon; argument: [1 to subscribe, 0 to cancel]
	CallCfgShutdown // call that asks the daemon to shut down; argument: [flags that say whether other programs may object]
	CallCfgReply    // call that answers a request to shut down the daemon; argument: [1 to agree, 0 to object]
	CallCfgKill     // call that makes a host's daemon stop at once; arguments: [nodeid], reason as text
	// Argument: [nodeid, or 0 for this host]. Answer: [IP version] for each address, then 16 bytes for each, of which IPv4
	// uses the first four.
	CallCfgAddresses // call that asks for the IP addresses of a host
	// Argument: [nodeid]. Answer: [reachable, and MaxLinks times: enabled, connected, mtu], then the source and destination
	// address of each link, as texts with final zero bytes.
	CallCfgNodeStatus // call that asks whether a host is reachable, and for the state of each network link to it
	CallCfgReload     // call that makes the daemons of all hosts reload corosync.conf; no arguments
	CallCfgReopenLogs // call that asks the daemon to reopen its log files, which has no effect; no arguments
)

// The events, with their Words in brackets and then their Data.
const (
	// A process group has changed: [numbers of members, left and joined; nodeid, pid and reason of each of these; origin of
	// each member's messages], group name.
	EventCPGChange = iota + 1
	// A configuration has begun: [nodeid and seq (two words) of the ring, nodeids of its members].
	EventCPGRing
	// A key has changed: [id of the subscription, kind of change, new type, new length, old type, old length], the new and the
	// old value, each padded to a multiple of 8 bytes, and the key with a final zero byte.
	EventCmapChange
	// A program asks whether the daemon may shut down: [flags of its request].
	EventCfgShutdown
)

// Limits that programs know from the headers.
const (
	MaxCPGName    = 128
	MaxCPGMembers = 128
	MaxLinks      = 8
)
