package ipc

import (
	"fmt"

	"stampede/wire"
)

// Kind is the type of a record on the event socket. Package evs uses the same
// numbers.
type Kind uint8

// The kinds.
const (
	KindDeliver      Kind = iota + 1 // a Message
	KindTransitional                 // a ConfigChange
	KindRegular                      // a ConfigChange
	KindReleased                     // the cluster no longer needs a message sent with FlagLend
	KindShared                       // the next events are in a block of shared memory
	KindGroup                        // a GroupChange
	KindRun                          // a Message whose payload is the frames of several messages; only in the event ring
	numKinds
)

var kindNames = [numKinds]string{"0", "deliver", "transitional", "regular", "released", "shared", "group", "run"}

func (k Kind) String() string {
	if k < numKinds {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// KindOf returns the kind of a record of the event socket.
func KindOf(record []byte) Kind { return Kind(record[4]) }

// Lengths of the fixed parts.
const (
	messageBytes  = 32
	changeBytes   = 64
	memberBytes   = 16
	releasedBytes = 16
	blockBytes    = 24
)

// sameGroups is the flag of a message to the groups of the previous message.
const sameGroups = 1

// Message is an event of kind KindDeliver.
//
//	 0      4 5     6         7 8      16          24     28     30
//	┌──────┬─┬─────┬─────────┬─┬──────┬───────────┬──────┬──────┬──────┬───────────┬───────┐
//	│length│1│flags│guarantee│0│number│incarnation│sender│origin│groups│groups × 32│payload│
//	└──────┴─┴─────┴─────────┴─┴──────┴───────────┴──────┴──────┴──────┴───────────┴───────┘
type Message struct {
	SameGroups  bool // to the groups of the previous message; Groups is empty
	Guarantee   uint8
	Origin      uint16 // number of the sending handle at its processor
	Sender      wire.ProcessorID
	Number      uint64
	Incarnation uint64       // of the sender
	Groups      []wire.Group // after Parse, part of the record
	Payload     []byte       // after Parse, part of the record
	Parts       [][]byte     // the rest of the payload, for Size and AppendTo
}

// Parse parses a record from a Buffer.
func (m *Message) Parse(b []byte) error {
	if len(b) < messageBytes {
		return errShort
	}
	n := int(le.Uint16(b[30:])) * wire.GroupBytes
	rest := b[messageBytes:]
	if n > len(rest) {
		return errShort
	}
	m.SameGroups, m.Guarantee = b[5]&sameGroups != 0, b[6]
	m.Number, m.Incarnation = le.Uint64(b[8:]), le.Uint64(b[16:])
	m.Sender, m.Origin = wire.ProcessorID(le.Uint32(b[24:])), le.Uint16(b[28:])
	m.Groups, m.Payload = groupsIn(rest[:n]), rest[n:]
	if n > 0 && m.SameGroups {
		return errGroups
	}
	return nil
}

// Size returns the length of the event with padding.
func (m *Message) Size() int { return Padded(m.length()) }

func (m *Message) length() int {
	n := messageBytes + len(m.Groups)*wire.GroupBytes + len(m.Payload)
	for _, part := range m.Parts {
		n += len(part)
	}
	return n
}

// AppendTo appends m to b.
func (m *Message) AppendTo(b []byte) []byte {
	var head [messageBytes]byte
	n := m.length()
	le.PutUint32(head[:], uint32(n))
	head[4], head[6] = byte(KindDeliver), m.Guarantee
	if m.SameGroups {
		head[5] = sameGroups
	}
	le.PutUint64(head[8:], m.Number)
	le.PutUint64(head[16:], m.Incarnation)
	le.PutUint32(head[24:], uint32(m.Sender))
	le.PutUint16(head[28:], m.Origin)
	le.PutUint16(head[30:], uint16(len(m.Groups)))
	b = append(b, head[:]...)
	for i := range m.Groups {
		b = append(b, m.Groups[i][:]...)
	}
	b = append(b, m.Payload...)
	for _, part := range m.Parts {
		b = append(b, part...)
	}
	return append(b, padding(n)...)
}

// ConfigChange is an event of kind KindTransitional or KindRegular, and the body of
// the answer to OpMembers.
//
//	 0      4    5     8                 28      32                 52   56     60 64
//	┌──────┬────┬─────┬─────────────────┬───────┬──────────────────┬────┬──────┬──┬─────────────┐
//	│length│kind│  0  │ID: epoch 8,     │members│From: epoch 8,    │left│joined│0 │members,     │
//	│      │    │     │rep inc. 8, rep 4│       │rep inc. 8, rep 4 │    │      │  │left, joined │
//	└──────┴────┴─────┴─────────────────┴───────┴──────────────────┴────┴──────┴──┴─────────────┘
//
// A member takes 16 bytes: id (4), zeros (4), incarnation (8).
type ConfigChange struct {
	Kind                  Kind
	ID, From              wire.ConfigID
	Members, Left, Joined []wire.Member
}

// Parse parses a record from a Buffer. It copies the lists.
func (c *ConfigChange) Parse(b []byte) error {
	if len(b) < changeBytes {
		return errShort
	}
	*c = ConfigChange{Kind: KindOf(b), ID: parseID(b[8:]), From: parseID(b[32:])}
	counts := [3]int{readLength(b[28:]), readLength(b[52:]), readLength(b[56:])}
	rest := b[changeBytes:]
	for i, list := range []*[]wire.Member{&c.Members, &c.Left, &c.Joined} {
		if counts[i] > len(rest)/memberBytes {
			return errShort
		}
		for range counts[i] {
			*list = append(*list, wire.Member{ID: wire.ProcessorID(le.Uint32(rest)), Incarnation: le.Uint64(rest[8:])})
			rest = rest[memberBytes:]
		}
	}
	return nil
}

// AppendTo appends c to b.
func (c *ConfigChange) AppendTo(b []byte) []byte {
	start := len(b)
	b = append(le.AppendUint32(b, 0), byte(c.Kind), 0, 0, 0)
	b = le.AppendUint32(appendID(b, c.ID), uint32(len(c.Members)))
	b = le.AppendUint32(appendID(b, c.From), uint32(len(c.Left)))
	b = le.AppendUint32(b, uint32(len(c.Joined)))
	b = le.AppendUint32(b, 0)
	for _, list := range [][]wire.Member{c.Members, c.Left, c.Joined} {
		for _, m := range list {
			b = le.AppendUint32(b, uint32(m.ID))
			b = le.AppendUint32(b, 0)
			b = le.AppendUint64(b, m.Incarnation)
		}
	}
	return finish(b, start)
}

func parseID(b []byte) wire.ConfigID {
	return wire.ConfigID{Epoch: le.Uint64(b), RepIncarnation: le.Uint64(b[8:]), Rep: wire.ProcessorID(le.Uint32(b[16:]))}
}

func appendID(b []byte, id wire.ConfigID) []byte {
	b = le.AppendUint64(b, id.Epoch)
	b = le.AppendUint64(b, id.RepIncarnation)
	return le.AppendUint32(b, uint32(id.Rep))
}

// AppendReleased appends an event of kind KindReleased for the message with this
// number.
//
//	 0      4 5 8
//	┌──────┬─┬─┬──────┐
//	│length│4│0│number│
//	└──────┴─┴─┴──────┘
func AppendReleased(b []byte, number uint64) []byte {
	start := len(b)
	b = append(le.AppendUint32(b, 0), byte(KindReleased), 0, 0, 0)
	return finish(le.AppendUint64(b, number), start)
}

// ParseReleased returns the number in an event of kind KindReleased.
func ParseReleased(b []byte) (number uint64, err error) {
	if len(b) < releasedBytes {
		return 0, errShort
	}
	return le.Uint64(b[8:]), nil
}

// SharedBlock is a record of kind KindShared. It tells where in the shared memory
// the next events are: a block of complete records.
//
// Position counts all bytes that were ever shared. The block starts at Position
// modulo the size of the memory.
//
//	 0      4 5 8        16    20 24
//	┌──────┬─┬─┬────────┬─────┬──┐
//	│length│5│0│position│bytes│0 │
//	└──────┴─┴─┴────────┴─────┴──┘
type SharedBlock struct {
	Position uint64
	Bytes    uint32
}

// Parse parses a record from a Buffer.
func (s *SharedBlock) Parse(b []byte) error {
	if len(b) < blockBytes {
		return errShort
	}
	s.Position, s.Bytes = le.Uint64(b[8:]), le.Uint32(b[16:])
	if s.Bytes%align != 0 || s.Position%align != 0 {
		return fmt.Errorf("%w: a shared block of %d bytes at position %d is not aligned", ErrRecord, s.Bytes, s.Position)
	}
	return nil
}

// AppendTo appends s to b.
func (s *SharedBlock) AppendTo(b []byte) []byte {
	b = append(le.AppendUint32(b, blockBytes), byte(KindShared), 0, 0, 0)
	b = le.AppendUint64(b, s.Position)
	b = le.AppendUint32(b, s.Bytes)
	return le.AppendUint32(b, 0)
}

// NextInBlock splits the next record from the content of a shared block. The record
// is nil at the end of the block.
func NextInBlock(block []byte, maxRecord int) (record, rest []byte, err error) {
	record, rest, err = split(block, maxRecord)
	if record == nil && err == nil && len(rest) > 0 {
		err = fmt.Errorf("%w: a shared block ends inside it", ErrRecord)
	}
	return record, rest, err
}

// FreedBytes is the length of the only thing that a program writes to the event
// socket: the position before which it no longer uses the shared memory.
const FreedBytes = 8

// AppendFreed appends such a position.
func AppendFreed(b []byte, position uint64) []byte { return le.AppendUint64(b, position) }

// ParseFreed returns the position in b, which has FreedBytes bytes.
func ParseFreed(b []byte) (position uint64) { return le.Uint64(b) }
