package wire

// FrameType is the type of a frame in a Stream datagram.
type FrameType uint8

const (
	FramePadding  FrameType = iota // zeros up to the end of the datagram
	FrameMessage                   // a whole message
	FrameFragment                  // a part of a message or of a batch
	FrameGroupSet                  // the groups of a group set
	FrameStamp                     // puts datagrams of another stream into the order
	FrameHandoff                   // another member becomes the sequencer
	FrameAccept                    // the sender has become the sequencer
)

// NumFrameTypes is the length of arrays indexed by the known frame types.
const NumFrameTypes = 7

var frameNames = [NumFrameTypes]string{"padding", "message", "fragment", "group_set", "stamp",
	"handoff", "accept"}

// String returns the name of t in snake_case.
func (t FrameType) String() string { return nameOf(frameNames[:], int(t), "frame ") }

// Codec is the compression of a message or batch.
type Codec uint8

const (
	CodecNone Codec = iota
	CodecS2
	CodecZstd
)

// NumCodecs is the length of arrays indexed by Codec.
const NumCodecs = 3

var codecNames = [NumCodecs]string{"none", "s2", "zstd"}

// String returns the name of c in lower case.
func (c Codec) String() string { return nameOf(codecNames[:], int(c), "codec ") }

// Bits of a frame's flags. Bits that the frame type does not use must be 0.
const (
	FlagGuarantee = 3      // bits 0-1: the Guarantee (Message, Fragment)
	FlagInline    = 1 << 2 // the payload begins with groups, which "set" counts (Message, Fragment)
	flagCodecAt   = 3      // bits 3-4: the Codec (Fragment)
	flagCodec     = 3 << flagCodecAt
	FlagBatch     = 1 << 5 // a fragment of a batch of messages (Fragment)
	FlagMaySkip   = 1 << 7 // a receiver may ignore the frame if it does not know the type
)

// Sizes of frames in bytes. An overhead is the size without the variable part.
const (
	FrameHeaderBytes = 4
	MessageOverhead  = FrameHeaderBytes + 4
	FragmentOverhead = FrameHeaderBytes + 20
	GroupSetOverhead = FrameHeaderBytes + 8
	StampBytes       = FrameHeaderBytes + 16
	HandoffOverhead  = FrameHeaderBytes + 16
	AcceptBytes      = FrameHeaderBytes + 32
	ShareBytes       = 8 // one Share, in frames and in control bodies
)

const (
	// MaxSetKeys is the largest number of groups in a group set, or in an
	// inline message.
	MaxSetKeys = 1024
	// MaxBatchBytes is the largest decoded size of a batch.
	MaxBatchBytes = 64 << 10
)

// Share is the number of datagrams that a member may have in flight.
type Share struct {
	Member ProcessorID
	Share  uint32 // datagrams
}

// Fragment describes a message or batch that is sent in fragments, and the
// fragment that begins at Offset.
type Fragment struct {
	Guarantee Guarantee
	Inline    bool   // the message begins with Set groups
	Batch     bool   // a batch of Set messages; it has a Codec, Origin 0, and is not Inline
	Codec     Codec  // compression of the message or batch
	Set       uint16 // name of the group set; the number of keys if Inline, of messages if Batch
	Origin    uint16 // which handle of the sender has sent the message
	Number    uint64 // number of the message, or of the first one of the batch; from 1
	Offset    uint32 // offset of the fragment in the encoded message or batch
	Total     uint32 // size of the encoded message or batch in bytes
}

// MessageCount returns the number of messages: 1, or the size of the batch.
func (f *Fragment) MessageCount() uint64 { return messageCount(f.Batch, f.Set) }

// Control reports whether the message is a control message: from a processor itself to all
// others, instead of from a program to groups. It goes to no group, and its origin is 0, which
// is no handle. It is always sent in Fragment frames, never in a Message frame or a batch.
// Then a receiver finds it without a look at the messages of programs.
func (f *Fragment) Control() bool { return f.Inline && f.Set == 0 && f.Origin == 0 && f.Total > 0 }

func messageCount(batch bool, set uint16) uint64 {
	if batch {
		return uint64(set)
	}
	return 1
}

func (f *Fragment) flags() uint8 {
	flags := uint8(f.Guarantee)&FlagGuarantee | uint8(f.Codec)<<flagCodecAt&flagCodec
	if f.Inline {
		flags |= FlagInline
	}
	if f.Batch {
		flags |= FlagBatch
	}
	return flags
}

// AppendMessage appends the first MessageOverhead bytes of a Message frame for
// an announced group set. The caller appends the payload, whose size is payload
// bytes. The frame must fit into the datagram.
func AppendMessage(dst []byte, g Guarantee, set, origin uint16, payload int) []byte {
	return appendMessage(dst, uint8(g), set, origin, payload)
}

// AppendInline is like AppendMessage, but the payload begins with groups.
// Their size, keys*GroupBytes, is part of payload.
func AppendInline(dst []byte, g Guarantee, keys, origin uint16, payload int) []byte {
	return appendMessage(dst, uint8(g)|FlagInline, keys, origin, payload)
}

func appendMessage(dst []byte, flags uint8, set, origin uint16, payload int) []byte {
	return le.AppendUint64(dst, uint64(FrameMessage)|uint64(flags)<<8|
		uint64(uint16(payload+MessageOverhead-FrameHeaderBytes))<<16|
		uint64(set)<<32|uint64(origin)<<48)
}

// AppendFragment appends the first FragmentOverhead bytes of a Fragment frame.
// The caller appends the n bytes of the fragment, at least one.
func AppendFragment(dst []byte, f *Fragment, n int) []byte {
	dst = appendFrameHeader(dst, FrameFragment, f.flags(), n+FragmentOverhead-FrameHeaderBytes)
	dst = le.AppendUint16(dst, f.Set)
	dst = le.AppendUint16(dst, f.Origin)
	dst = le.AppendUint64(dst, f.Number)
	dst = le.AppendUint32(dst, f.Offset)
	return le.AppendUint32(dst, f.Total)
}

// AppendGroupSet appends a GroupSet frame, which gives the name id to a set of
// total groups, at most MaxSetKeys. The frame contains the groups from offset
// to offset+len(keys); other frames contain the rest.
func AppendGroupSet(dst []byte, id, total, offset uint16, keys []Group) []byte {
	dst = appendFrameHeader(dst, FrameGroupSet, 0, GroupSetOverhead-FrameHeaderBytes+len(keys)*GroupBytes)
	dst = le.AppendUint16(dst, id)
	dst = le.AppendUint16(dst, total)
	dst = le.AppendUint16(dst, offset)
	dst = le.AppendUint16(dst, 0)
	for i := range keys {
		dst = append(dst, keys[i][:]...)
	}
	return dst
}

// AppendStamp appends a Stamp frame, which puts the datagrams from first to
// first+count of member's stream into the order. first and count are at least
// 1.
func AppendStamp(dst []byte, member ProcessorID, count uint32, first uint64) []byte {
	dst = appendFrameHeader(dst, FrameStamp, 0, StampBytes-FrameHeaderBytes)
	dst = le.AppendUint32(dst, uint32(member))
	dst = le.AppendUint32(dst, count)
	return le.AppendUint64(dst, first)
}

// AppendHandoff appends a Handoff frame, with which the sequencer makes another
// member the sequencer. position and shares are reserved: processors send 0 and
// none, and ignore them. The size of the frame is HandoffOverhead +
// len(shares)*ShareBytes.
func AppendHandoff(dst []byte, to ProcessorID, position uint64, shares []Share) []byte {
	dst = appendFrameHeader(dst, FrameHandoff, 0, HandoffOverhead-FrameHeaderBytes+len(shares)*ShareBytes)
	dst = le.AppendUint32(dst, uint32(to))
	dst = le.AppendUint32(dst, uint32(len(shares)))
	dst = le.AppendUint64(dst, position)
	return appendShares(dst, shares)
}

// AppendAccept appends an Accept frame, with which a new sequencer accepts the
// Handoff in datagram seq of member from. position and first are reserved:
// processors send 0 and 1, and ignore them. first must not be 0.
func AppendAccept(dst []byte, from ProcessorID, seq, position, first uint64) []byte {
	dst = appendFrameHeader(dst, FrameAccept, 0, AcceptBytes-FrameHeaderBytes)
	dst = le.AppendUint32(dst, uint32(from))
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint64(dst, seq)
	dst = le.AppendUint64(dst, position)
	return le.AppendUint64(dst, first)
}

func appendFrameHeader(dst []byte, t FrameType, flags uint8, body int) []byte {
	return le.AppendUint32(dst, uint32(t)|uint32(flags)<<8|uint32(uint16(body))<<16)
}

func appendShares(dst []byte, shares []Share) []byte {
	for _, s := range shares {
		dst = le.AppendUint32(dst, uint32(s.Member))
		dst = le.AppendUint32(dst, s.Share)
	}
	return dst
}
