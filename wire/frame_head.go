package wire

// A MessageHead is the first MessageOverhead bytes of a frame. Its methods are inlined, so a loop over short messages
// keeps its state in registers, which it cannot do with a FrameReader. Except for IsPlain, their results have a meaning
// only if the frame is plain.
type MessageHead uint64

// HeadOf returns the head of the first frame. If the frames are too short for a message, that head is not plain.
func HeadOf(frames []byte) MessageHead {
	if len(frames) < MessageOverhead {
		return 0
	}
	return MessageHead(le.Uint64(frames))
}

// IsPlain reports whether the frame is a Message frame without inline groups.
func (h MessageHead) IsPlain() bool { return uint64(h)&(messageMask|messageInline) == messageBits }

// IsLike reports whether two frames have the same type, flags and size.
func (h MessageHead) IsLike(other MessageHead) bool { return uint32(h) == uint32(other) }

// FrameBytes returns the size of the frame, which includes the head.
func (h MessageHead) FrameBytes() int { return FrameHeaderBytes + int(uint16(h>>16)) }

// Guarantee returns the delivery guarantee of the message.
func (h MessageHead) Guarantee() Guarantee { return Guarantee(h >> 8 & FlagGuarantee) }

// Set returns the id of the group set to which the message goes.
func (h MessageHead) Set() uint16 { return uint16(h >> 32) }

// Origin returns the number of the handle that has sent the message.
func (h MessageHead) Origin() uint16 { return uint16(h >> 48) }
