package order

import "stampede/wire"

// member is what a session knows about a member, apart from its stream.
type member struct {
	aru, released uint64 // its positions: the higher ones of the last two that it has said
	said          said   // in its last datagram
	share         int    // data datagrams that it may have in flight
	backlog       uint16 // datagrams in its send queue, as last heard
	overloads     uint32 // how often it was overloaded: the higher one of the last two that it has said
	late          uint32 // see SetLate
	lastActive    int64  // when it last had something to send
	lastHeard     int64  // when it last proved that it is alive, see showsLife

	newestAck int64 // timestamp of its newest acknowledgement, see showsLife
	echo      echo

	toldForCredit toldForCredit
	stableToldAt  int64 // when it was last told the stable position because it was behind

	rtt       roundTrip
	leastTrip leastTrip
	lost      uint64 // see Measured

	repairs repairBudget
	path    path // of its datagrams to this processor
}

// echo is what measures the round trip to a member: each sends the timestamp of the other back.
type echo struct {
	time     int64 // timestamp of its last acknowledgement, to be echoed; 0 = none
	received int64 // when that arrived
	sent     bool  // the echo was sent
	own      int64 // timestamp of this processor's acknowledgement that its last one echoes; 0 = none
}

// said is what a member has said in its last datagram. Datagrams can overtake each other, so the
// last one may be older than the one before. But if two in a row say less than an earlier one,
// that one was false. So no false claim counts for longer than two datagrams.
type said struct {
	aru, released, newest uint64
	overloads             uint32
	echo                  int64 // the last echo.own that was not 0
}

// showsLife reports whether a datagram that is no repair proves that its sender is alive. Somebody
// may repeat old datagrams of a member that has failed. Acknowledgements contain the time at which
// they were sent, so one counts if it is newer than all before it. Nacks and Pieces prove nothing.
//
// The time in the newest acknowledgement may be false, and far in the future. Then all others would
// seem old. But no network delays a datagram by more than maxDelay. So if one seems older than
// that, the time before it was false, and is forgotten.
func (m *member) showsLife(h *wire.Header, b []byte) bool {
	if h.Kind != wire.KindAck {
		return h.Kind == wire.KindStream
	}
	const maxDelay = 1_000_000_000 // ns
	sent := wire.AckSent(b)
	newer := sent > m.newestAck
	if newer || m.newestAck-sent > maxDelay {
		m.newestAck = sent
	}
	return newer
}
