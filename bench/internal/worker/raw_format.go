package worker

import (
	"encoding/binary"
	"fmt"
	"slices"

	"stampede/batch"
	"stampede/internal/crc32c"
)

// A datagram begins with, little endian,
//
//	 0      4      5      6      8      16       24      32
//	┌──────┬──────┬──────┬──────┬──────┬────────┬───────┐
//	│check │ kind │flags │ from │ run  │ number │ slot  │  then frames, in data
//	└──────┴──────┴──────┴──────┴──────┴────────┴───────┘
//
// check is the CRC-32C of what follows it, or 0 without checks. number is the number of a
// data datagram, from 1, and in an ack how many came without a gap. slot is the time at which a
// message was to be sent, in its last datagram, if it is timed. In an ask it is the number of
// the ask, which later acks repeat.
const headerBytes = 32

type kind uint8

const (
	kindData kind = 1 + iota
	kindAck
	kindAsk
)

// flagPrompt requests an immediate ack of the datagram that has it.
const flagPrompt = 1

type header struct {
	kind   kind
	flags  uint8
	from   uint16 // number of the host that sent the datagram, from 1
	run    uint64
	number uint64
	slot   int64
}

// put writes h to the front of the datagram b.
func (h *header) put(b []byte, check bool) {
	b[4], b[5] = byte(h.kind), h.flags
	binary.LittleEndian.PutUint16(b[6:], h.from)
	binary.LittleEndian.PutUint64(b[8:], h.run)
	binary.LittleEndian.PutUint64(b[16:], h.number)
	binary.LittleEndian.PutUint64(b[24:], uint64(h.slot))
	sum := uint32(0)
	if check {
		sum = crc32c.Update(0, b[4:])
	}
	binary.LittleEndian.PutUint32(b, sum)
}

// read reads the header of b. It reports whether b is as it was sent.
func (h *header) read(b []byte, check bool) (sound bool) {
	if len(b) < headerBytes {
		return false
	}
	if check && binary.LittleEndian.Uint32(b) != crc32c.Update(0, b[4:]) {
		return false
	}
	h.kind, h.flags = kind(b[4]), b[5]
	h.from = binary.LittleEndian.Uint16(b[6:])
	h.run = binary.LittleEndian.Uint64(b[8:])
	h.number = binary.LittleEndian.Uint64(b[16:])
	h.slot = int64(binary.LittleEndian.Uint64(b[24:]))
	return true
}

// ring has the datagrams of a few messages, which are sent again and again. Data datagram n
// is datagrams[(n-1)%len].
type ring struct {
	datagrams []batch.Datagram
	messages  uint64 // number of messages in all the prepared datagrams together
	slot      uint64 // number of datagrams that hold the messages of one scheduled send time, in a run with a fixed rate
}

// ringBytes is the least that a ring holds. The end of the ring ends a train, which must be
// rare.
const ringBytes = 1 << 20

// newRing packs payload copies times, or as often as it fits if copies is 0.
func newRing(payload []byte, datagram, copies int) (*ring, error) {
	if copies == 0 {
		copies = max(1, ringBytes/(len(payload)+batch.MinDatagram/32))
	}
	// Headers and padding come to less than a third of the smallest datagram.
	bytes := copies * (len(payload) + batch.MinDatagram/16)
	arena := batch.NewArena(make([]byte, 2*bytes+4*batch.ChunkBytes))
	p := batch.NewPacker(batch.PackerConfig{DatagramBytes: datagram}, arena)
	for range copies {
		if _, err := p.Append(&batch.Message{}, [][]byte{payload}); err != nil {
			return nil, fmt.Errorf("bench: packing %d messages of %d bytes: %w", copies, len(payload), err)
		}
	}
	r := &ring{messages: uint64(copies)}
	for p.Backlog() > 0 {
		r.datagrams = append(r.datagrams, p.Pop())
	}
	r.slot = r.len()
	return r, nil
}

// repeat makes the ring n times as long, for as many slots.
func (r *ring) repeat(n int) {
	for i := range uint64(n-1) * r.slot {
		d := r.datagrams[i]
		d.Bytes = slices.Clone(d.Bytes)
		d.LastComplete += r.messages
		r.datagrams = append(r.datagrams, d)
	}
	r.messages *= uint64(n)
}

// slotMessages returns the number of messages of one slot.
func (r *ring) slotMessages() uint64 { return r.messages * r.slot / r.len() }

func (r *ring) len() uint64 { return uint64(len(r.datagrams)) }

// at returns data datagram n.
func (r *ring) at(n uint64) *batch.Datagram {
	return &r.datagrams[(n-1)%r.len()]
}

// through returns the number of messages that are complete with the first n datagrams.
func (r *ring) through(n uint64) uint64 {
	if n == 0 {
		return 0
	}
	return (n-1)/r.len()*r.messages + r.at(n).LastComplete
}
