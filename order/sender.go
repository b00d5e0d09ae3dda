package order

import (
	"net/netip"

	"stampede/batch"
	"stampede/internal/protocol/flow"
	"stampede/wire"
)

// sender numbers the datagrams of this processor, and writes the headers of all that it sends. The
// datagrams themselves are in its stream, like those of any other member.
type sender struct {
	*setup
	*progress
	self     *stream // stream of the datagrams that this processor has sent
	control  *batch.Slab
	counters *Counters

	next uint64      // sequence number of this processor's next datagram
	data flow.Amount // datagrams from the send queue (data datagrams) that this processor has sent, without retransmissions

	// By datagram, at the index of its slot:
	dataThrough    []flow.Amount    // for each sent datagram, at its ring buffer index: the data sent up to and including it
	messageThrough []uint64         // for each sent datagram, at its ring buffer index: the number of the last message completed by it or before it
	packed         []batch.Datagram // for each sent datagram, at its ring buffer index: what was taken from the send queue, kept until it is freed

	quickestMark             ownMark // how far any other member is known to have received this processor's datagrams; by unicast only
	majorityMark             ownMark // how far more than half of the members are known to have received this processor's datagrams
	stableMark, releasedMark ownMark // how far all members have received, and have released, this processor's datagrams

	stepFirst   uint64           // sequence number of the first datagram that the current call of Step sends
	needsCredit bool             // whether flow control left data waiting in the send queue in the last step
	returned    []batch.Datagram // sent datagrams that are no longer needed, and that Session.Returned has yet to give back to the send queue
	pinned      []batch.Datagram // freed datagrams that are not returned yet, because Parts refer to them; see ownParts
	plain       batch.Datagram   // scratch value that the method datagram returns, to avoid an allocation
	flight      flow.Flight      // the same for Session.flight
	scratch     []byte
	parts       [][]byte // scratch list of a datagram's parts, for computing its checksum
}

// ownMark marks the place in the stream that a position has reached.
type ownMark struct {
	seq  uint64      // sequence number of this processor's last datagram that all members hold (stableMark) or have released (releasedMark)
	data flow.Amount // the data among these datagrams
}

func (sn *sender) init() {
	sn.next, sn.stepFirst = 1, 1
	sn.makeRings()
	sn.scratch = make([]byte, 0, sn.cfg.Datagram)
}

// makeRings allocates the sender's slices that have an element for each slot.
func (sn *sender) makeRings() {
	n := len(sn.self.slots)
	sn.dataThrough, sn.messageThrough, sn.packed = make([]flow.Amount, n), make([]uint64, n), make([]batch.Datagram, n)
}

// reach adds slots to this processor's stream, like stream.reach, so that n more datagrams fit.
// Datagrams that some member has not released still occupy their slots.
func (sn *sender) reach(n int) {
	st, oldMask := sn.self, sn.self.mask
	for int(sn.next-1-sn.releasedMark.seq)+n > int(st.mask) && st.double() {
	}
	if st.mask == oldMask {
		return
	}
	data, messages := sn.dataThrough, sn.messageThrough
	sn.makeRings()
	for i := range st.slots {
		sl := &st.slots[i]
		if sl.seq == 0 {
			continue
		}
		sn.dataThrough[i], sn.messageThrough[i] = data[sl.seq&oldMask], messages[sl.seq&oldMask]
		if sl.own != nil {
			sn.packed[i], sl.own = *sl.own, &sn.packed[i]
		}
	}
}

// countData counts a datagram from the send queue, which must be appended next.
func (sn *sender) countData(d *batch.Datagram) {
	sn.data.Datagrams++
	sn.data.Bytes += uint64(len(d.Bytes))
}

// append gives a datagram the next number of the stream. own is nil
// if the datagram is not the packer's.
func (sn *sender) append(h *wire.Header, d, own *batch.Datagram) *slot {
	seq := sn.next
	sn.next++
	i := seq & sn.self.mask
	sn.dataThrough[i] = sn.data
	sn.messageThrough[i] = max(d.LastComplete, sn.messageThrough[(seq-1)&sn.self.mask])
	sn.counters.Sent++
	return sn.self.store(seq, h, d.Bytes, d.Chunk, own)
}

// appendOwn appends a datagram with frames of one type, which the session has made itself, to the
// stream. It returns false if there is no memory.
func (sn *sender) appendOwn(b []byte, t wire.FrameType) bool {
	bytes, chunk := sn.control.Copy(b)
	if chunk == nil {
		sn.counters.NoControl++
		return false
	}
	sn.reach(1)
	sn.append(&wire.Header{FrameTypes: 1 << t}, &batch.Datagram{Bytes: bytes, Chunk: chunk}, nil)
	return true
}

// sendNumbered writes the headers of the datagrams that this step has numbered,
// and sends them. Their bytes do not change any more: a repair sends the same.
func (sn *sender) sendNumbered(backlog int, out *batch.SendBatch) {
	for d := sn.stepFirst; d < sn.next; d++ {
		sl := sn.self.slot(d)
		if !sl.holds(d) {
			continue // in a configuration of one member it may be freed already
		}
		dg := sn.datagram(sl)
		sn.putHeader(wire.KindStream, sl.bytes, dg, d, sl.first, backlog)
		sl.checksum = wire.ReadChecksum(sl.bytes)
		out.Add(netip.AddrPort{}, dg)
		if out.Trains[len(out.Trains)-1].Count > 1 {
			sl.inTrain, sn.self.slot(d-1).inTrain = true, true
		}
	}
}

// putHeader writes the header of a datagram whose other bytes are complete.
func (sn *sender) putHeader(k wire.Kind, b []byte, d *batch.Datagram, seq, first uint64, backlog int) {
	h := wire.Header{
		Kind: k, Length: uint16(len(b)), Backlog: uint16(min(backlog, 1<<16-1)),
		Sender: sn.ids[sn.cfg.Self], Cluster: sn.cfg.Cluster, Config: sn.tag,
		Seq: seq, Aru: sn.aru, Released: sn.released, Stable: sn.stable, First: first,
	}
	wire.PutHeader(b, &h)
	switch {
	case sn.cfg.NoCheck:
	case d.Pieces == nil:
		wire.PutChecksum(b)
	default:
		sn.parts = d.AppendParts(sn.parts[:0], 0, len(b))
		wire.PutChecksumParts(sn.parts)
		clear(sn.parts)
	}
}

// sendUnnumbered sends a datagram that is not part of the stream, to one member or,
// if to is -1, to all. b has room for the header.
func (sn *sender) sendUnnumbered(k wire.Kind, to int, b []byte, backlog int, out *batch.SendBatch) {
	d := batch.Datagram{Bytes: b}
	sn.putHeader(k, b, &d, sn.next-1, 0, backlog)
	var address netip.AddrPort
	if to >= 0 {
		address = sn.cfg.Addresses[to]
	}
	out.Add(address, &d)
}

// datagram returns a held datagram for sending. It is valid until the next call.
func (sn *sender) datagram(sl *slot) *batch.Datagram {
	if sl.own != nil {
		return sl.own
	}
	sn.plain = batch.Datagram{Bytes: sl.bytes, Chunk: sl.chunk}
	return &sn.plain
}

// free frees the memory of a datagram of any stream. Those of this processor go back to the packer,
// see Returned.
func (sn *sender) free(sl *slot) {
	if sl.parts.ends {
		sn.unpin()
	}
	if sl.own != nil {
		sn.giveBack(sl)
	} else {
		sl.chunk.Release()
	}
	sl.state, sl.bytes, sl.chunk, sl.own = vacant, nil, nil, nil
}

// freeSlots returns for how many more of this processor's datagrams every member has a slot. A
// stream has more slots than data can fill, so that stamps find one.
func (sn *sender) freeSlots() int {
	return int(sn.self.limit) - int(sn.next-1-sn.releasedMark.seq)
}

// slotFree reports whether every member has a slot for one more datagram of this processor.
func (sn *sender) slotFree() bool { return sn.freeSlots() > 0 }

// advanceTo moves the mark to this processor's last datagram at or before a position.
func (m *ownMark) advanceTo(position uint64, sn *sender) {
	for m.seq+1 < sn.next {
		if p := sn.self.slot(m.seq + 1).position; p == 0 || p > position {
			break
		}
		m.seq++
		m.data = sn.dataThrough[m.seq&sn.self.mask]
	}
}

// unreleased returns the number of data datagrams that count against the history.
func (sn *sender) unreleased() int { return int(sn.data.Datagrams - sn.releasedMark.data.Datagrams) }
