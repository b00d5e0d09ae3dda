package layout

import (
	"bytes"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"

	"stampede/wire"
)

// This file has the wrong datagrams that no change of a single field gives. Their lengths and counts agree, so that
// only the rule in their name refuses them.

type refused struct {
	name     string
	datagram []byte
	verdict  wire.Verdict
}

// withTail returns the datagram b with other bytes in place of its last n.
func withTail(b []byte, n int, tail ...byte) []byte { return seal(slices.Concat(b[:len(b)-n], tail)) }

// wrongLengths returns each valid body without its last byte, and with one more, unless it may end in any bytes.
func wrongLengths() (all []refused) {
	anyEnd := []string{"piece", "profile", "hello, padded"}
	bodies := valid()
	for _, name := range slices.Sorted(maps.Keys(bodies)) {
		b := bodies[name]
		if wire.Kind(b[1]) == wire.KindStream || slices.Contains(anyEnd, name) {
			continue
		}
		all = append(all, refused{name + " without its last byte", withTail(b, 1), wire.BadBody})
		if name != "hello" { // A zero would be padding.
			all = append(all, refused{name + " with one byte more", withTail(b, 0, 0), wire.BadBody})
		}
	}
	return all
}

// wrongFrames returns Stream datagrams.
func wrongFrames() []refused {
	stream := func(frames ...[]byte) []byte { return datagram(wire.KindStream, 0, slices.Concat(frames...)) }
	fragment := func(f wire.Fragment, piece string) []byte {
		f.Number = 31
		return append(wire.AppendFragment(nil, &f, len(piece)), piece...)
	}
	// resized removes the last bytes of a frame, or adds zeros, and corrects its length.
	resized := func(frame []byte, change int) []byte {
		b := make([]byte, len(frame)+change)
		copy(b, frame)
		binary.LittleEndian.PutUint16(b[2:], uint16(len(b)-wire.FrameHeaderBytes))
		return b
	}
	stamp := wire.AppendStamp(nil, 1, 6, 5)
	accept := wire.AppendAccept(nil, 1, 69, 61, 68)
	handoff := wire.AppendHandoff(nil, 3, 62, nil)
	groupSet := wire.AppendGroupSet(nil, 7, 5, 3, []wire.Group{{'l', 'o', 'g'}})
	empty := fragment(wire.Fragment{Total: 7}, "")
	const groups = wire.MaxSetKeys + 1
	const groupBytes = groups * wire.GroupBytes
	inline := append(wire.AppendInline(nil, wire.Agreed, groups, 5, groupBytes), make([]byte, groupBytes)...)
	return []refused{
		{"three bytes of a frame's header", stream(stamp[:3]), wire.BadFrame},
		{"a message of three bytes", datagram(wire.KindStream, 31, resized(wire.AppendMessage(nil, wire.Agreed, 7, 5, 0), -1)), wire.BadMessage},
		{"a message with 1,025 inline groups", datagram(wire.KindStream, 31, inline), wire.BadMessage},
		{"a short stamp", stream(resized(stamp, -1)), wire.BadStamp},
		{"a long stamp", stream(resized(stamp, 1)), wire.BadStamp},
		{"a short accept", stream(resized(accept, -1)), wire.BadAccept},
		{"a long accept", stream(resized(accept, 1)), wire.BadAccept},
		{"a short handoff", stream(resized(handoff, -1)), wire.BadHandoff},
		{"a long handoff", stream(resized(handoff, 1)), wire.BadHandoff},
		{"two handoffs", stream(handoff, handoff), wire.BadOrder},
		{"a group set without a group", stream(resized(groupSet, -wire.GroupBytes)), wire.BadGroupSet},
		{"a short group set", stream(resized(groupSet, -wire.GroupBytes-1)), wire.BadGroupSet},
		{"a group set that ends inside a group", stream(resized(groupSet, 1)), wire.BadGroupSet},
		{"a fragment without a piece", stream(empty), wire.BadFragment},
		{"a short fragment", stream(resized(empty, -1)), wire.BadFragment},
		{"a compressed message of four bytes", stream(fragment(wire.Fragment{Codec: wire.CodecS2, Total: 4}, "four")), wire.BadFragment},
		{"a batch without a message", stream(fragment(wire.Fragment{Codec: wire.CodecS2, Batch: true, Total: 30}, "begin")), wire.BadFragment},
		{"a fragment with 1,025 inline groups", stream(fragment(wire.Fragment{Inline: true, Set: groups, Total: groupBytes}, "begin")), wire.BadFragment},
	}
}

// wrongBodies returns datagrams of the other kinds.
func wrongBodies() []refused {
	next := *nextID()
	join := func(j wire.Join) []byte {
		j.Incarnation = 1
		j.MinVersion = 1
		j.MaxVersion = 1
		return datagram(wire.KindJoin, 0, j.AppendTo(nil))
	}
	row := func(r wire.Row) []byte {
		r.Owner = 1
		return join(wire.Join{Rows: []wire.Row{r}})
	}
	summaries := func(list ...wire.Summary) []byte {
		return datagram(wire.KindState, 0, (&wire.Summaries{Proposal: next, List: list}).AppendTo(nil))
	}
	summary := func(old wire.ConfigID, runs ...wire.Run) wire.Summary {
		return wire.Summary{Old: old, Streams: 1, Members: []wire.SummaryMember{{ID: 1}}, Runs: runs}
	}
	mapped := func(b []byte) []byte {
		return seal(bytes.Replace(b, ipv6.Addr().AsSlice(), netip.MustParseAddr("::ffff:10.77.0.2").AsSlice(), 1))
	}
	piece := func(total uint16, b string) []byte {
		return datagram(wire.KindPiece, 0, (&wire.Piece{Stream: 1, Total: total, Seq: 8, Bytes: []byte(b)}).AppendTo(nil))
	}
	// Each of these ends with a number of one byte: a distance, a beacon interval, and the holder of a run.
	distance := row(wire.Row{Hears: []wire.ProcessorID{1}})
	interval := summaries(summary(config))
	holder := summaries(summary(config, wire.Run{First: 1, Count: 1, Holder: 1}))
	all := []refused{
		{name: "join with nine addresses", datagram: join(wire.Join{Addresses: slices.Repeat([]netip.AddrPort{address}, 9)})},
		{name: "join with an address of family 0", datagram: withTail(join(wire.Join{Addresses: []netip.AddrPort{address}}), 7, 0)},
		{name: "join with a mapped address", datagram: mapped(join(wire.Join{Addresses: []netip.AddrPort{ipv6}}))},
		{name: "a row with a mapped address", datagram: mapped(row(wire.Row{Address: ipv6}))},
		{name: "propose with a mapped address", datagram: mapped(valid()["propose"])},
		{name: "a row with an epoch and no representative", datagram: row(wire.Row{Config: wire.ConfigID{Epoch: 1}})},
		{name: "a row with an incarnation and no representative", datagram: row(wire.Row{Config: wire.ConfigID{RepIncarnation: 1}})},
		{name: "a distance that is not minimal", datagram: withTail(distance, 1, 0x80, 0)},
		{name: "a distance without its end", datagram: withTail(distance, 1, 0x80)},
		{name: "a distance to the id 2^32", datagram: withTail(distance, 1, binary.AppendUvarint(nil, 1<<32-1)...)},
		{name: "a beacon interval of 65 bits", datagram: withTail(interval, 1, append(bytes.Repeat([]byte{0x80}, 9), 2)...)},
		{name: "a beacon interval of 11 bytes", datagram: withTail(interval, 1, append(bytes.Repeat([]byte{0x80}, 10), 1)...)},
		{name: "a run with the holder 2^32 + 1", datagram: withTail(holder, 1, binary.AppendUvarint(nil, 1<<32+1)...)},
		{name: "a run that ends at 2^64", datagram: summaries(summary(config, wire.Run{First: 1<<64 - 1, Count: 1, Holder: 1}))},
		{name: "summaries that descend", datagram: summaries(summary(next), summary(config))},
		{name: "two summaries of one configuration", datagram: summaries(summary(config), summary(config))},
		{name: "a piece of a datagram of 71 bytes", datagram: piece(71, "a piece")},
		{name: "a piece without bytes", datagram: piece(1472, "")},
		{name: "hello without a list", datagram: datagram(wire.KindHello, 0, (&wire.Hello{Number: 77}).AppendTo(nil))},
	}
	for i := range all {
		all[i].verdict = wire.BadBody
	}
	return all
}
