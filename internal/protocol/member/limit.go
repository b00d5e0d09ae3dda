package member

import (
	"net/netip"
	"sort"

	"stampede/batch"
	"stampede/wire"
)

// The largest number of members of a configuration.
const (
	mostMembers = 512 // limit on a configuration's members if none runs an old version; the largest start-up that was modelled
	// mostOlderMembers is the limit if some member does not understand summaries: such processors accept no more answers.
	mostOlderMembers = 480
)

// MaxMembers returns the largest number of members of a configuration with datagrams of so many
// bytes, before they are sealed, if no member is older.
func MaxMembers(datagramBytes int) int { return maxMembers(datagramBytes, maxVersion) }

// maxMembers is MaxMembers for members that understand up to a version.
//
// All of them must be able to form the next configuration. In the long form (formation_longform.go), each
// tells how much it has of the stream of each other one, and may have an obligation to each. So the
// answers grow with the square of the number of members. All their parts must fit into a partSet,
// and a request for missing ones has a bit for each part. Short datagrams keep this limit in
// all versions.
func maxMembers(datagramBytes int, version uint8) int {
	switch {
	case datagramBytes >= shortDatagram && version >= withSummaries:
		return mostMembers
	case datagramBytes >= shortDatagram:
		return mostOlderMembers
	}
	room := roomInParts(max(datagramBytes, batch.MinDatagram)) - wire.StateBytes
	stream := (&wire.StreamState{}).Size()
	each := room - wire.OwnedAnswerBytes - wire.AnswerBytes - (stream - 1) // bytes that a part has at least for streams and obligations
	fits := func(n int) bool {
		parts := n*(stream+wire.ObligationBytes)/each + 1 // datagrams that one answer takes
		return n*parts <= min(maxParts, 8*room)
	}
	return max(sort.Search(mostOlderMembers, func(n int) bool { return !fits(n + 1) }), 1)
}

// CanName reports whether a datagram of so many bytes can name processors, ascending, as those that
// its sender hears. IDs that are far apart need more bytes.
func CanName(ids []wire.ProcessorID, datagramBytes int) bool {
	c := Config{Datagram: datagramBytes, Addresses: []netip.AddrPort{netip.AddrPortFrom(netip.IPv6Loopback(), 1)}}
	return (&wire.Row{Hears: ids}).Size() <= c.roomInJoin()
}
