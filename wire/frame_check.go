package wire

// This file validates the frames of a Stream datagram. It reads most datagrams
// as a run of Message frames and looks only at the first eight bytes of each:
// u8 type | u8 flags | u16 length | u16 set | u16 origin.

const (
	// A Message frame is well-formed if its first word, masked with
	// messageMask, is messageBits: the type is right and no other flag is set.
	messageMask    = 0xff | (0xff&^(FlagGuarantee|FlagInline))<<8
	messageBits    = uint64(FrameMessage)
	messageInline  = FlagInline << 8
	messageSet     = 0xffff << 32
	messageHighSet = 0xffe0 << 32 // bits of an id that does not fit into a SetMask
)

// The rank of a frame determines its place in the datagram: ranks must not
// descend. Unknown types that may be skipped can stand anywhere.
const (
	rankNone = iota
	rankAccept
	rankStamp
	rankContent    // place in a datagram's frame order of Message and GroupSet frames, and of a message's last Fragment
	rankUnfinished // place in a datagram's frame order of a Fragment whose message continues in the next datagram
	rankHandoff
)

// frameCheck is the state while the frames of one datagram are validated. The
// summary goes into the header.
type frameCheck struct {
	h     *Header
	rank  int    // rank of the previous frame in the required order of frame types; the next frame's must not be lower
	next  uint64 // number that the next message must have; 0 = not known yet
	first uint64 // first 8 bytes of the datagram's first Message frame: type, flags, length, set and origin
	mixed uint64 // bits in which the first 8 bytes of any Message frame differ from the first frame's; unreliable in the origin's bits
}

// checkFrames validates the frames of a Stream datagram and sets the summary in
// h.
func (h *Header) checkFrames(b []byte) Verdict {
	c := frameCheck{h: h}
	if v := c.frames(b); v != OK {
		return v
	}
	return c.finish()
}

// Summarize validates the frames of a datagram that this processor has packed,
// and sets the same summary in h as Validator.Check. h.First must be set.
func (h *Header) Summarize(frames []byte) Verdict {
	h.Messages, h.RunEnd, h.Guarantees, h.FrameTypes = 0, 0, 0, 0
	h.Set, h.OneSet, h.SetMask, h.Unfinished = 0, false, 0, false
	return h.checkFrames(frames)
}

// frames validates b frame by frame.
func (c *frameCheck) frames(b []byte) Verdict {
	for size := len(b); len(b) > 0; {
		var n int
		var v Verdict
		switch {
		case b[0] == byte(FramePadding):
			if !allZero(b) {
				return BadPadding
			}
			n = len(b)
			c.h.FrameTypes |= 1 << FramePadding
		case len(b) >= MessageOverhead && le.Uint64(b)&messageMask == messageBits:
			isFirstRun := c.h.Messages == 0
			n, v = c.messages(b)
			c.h.RunEnd = 0
			if isFirstRun {
				c.h.RunEnd = uint16(size - len(b) + n)
			}
		default:
			n, v = c.frame(b)
		}
		if v != OK {
			return v
		}
		b = b[n:]
	}
	return OK
}

// messages validates the Message frames at the start of b, and returns their
// size. It stops at the first frame that is of another type or not well-formed.
//
// For the summary it collects in c.mixed the bits in which their first words
// differ. If no bit of the set differs, all messages have the same group set.
func (c *frameCheck) messages(b []byte) (n int, _ Verdict) {
	if c.rank > rankContent {
		return 0, BadOrder
	}
	c.rank = rankContent
	first := le.Uint64(b)
	if c.h.Messages == 0 {
		c.first = first
	}
	var guarantees uint8
	var sets SetMask
	var count, differ uint64
	for len(b)-n >= MessageOverhead {
		word := le.Uint64(b[n:])
		if word&messageMask != messageBits {
			break
		}
		size := FrameHeaderBytes + int(word>>16&0xffff)
		if size < MessageOverhead || size > len(b)-n ||
			word&messageInline != 0 && !keysFit(uint16(word>>32), size-MessageOverhead) {
			break
		}
		guarantees |= 1 << (word >> 8 & FlagGuarantee)
		sets |= 1 << (word >> 32 % 32)
		differ |= word ^ c.first
		count++
		n += size
		if count > 1 {
			continue
		}
		// The next frames are often like the first one, except for the origin. Then the summary stays the same,
		// and the CPU need not wait for the size of one frame to read the next.
		for len(b)-n >= size && le.Uint64(b[n:])<<16 == word<<16 {
			count++
			n += size
		}
	}
	if count == 0 {
		if FrameHeaderBytes+int(first>>16&0xffff) > len(b) {
			return 0, BadFrame
		}
		return 0, BadMessage
	}
	c.mixed |= differ
	c.h.SetMask |= sets
	c.h.Guarantees |= guarantees
	c.h.FrameTypes |= 1 << FrameMessage
	return n, c.countMessages(count)
}

// keysFit reports whether a payload of size bytes can begin with so many group
// keys.
func keysFit(keys uint16, size int) bool {
	return keys <= MaxSetKeys && int(keys)*GroupBytes <= size
}

// countMessages adds n Message frames to the summary and checks their numbers.
func (c *frameCheck) countMessages(n uint64) Verdict {
	if c.h.Messages == 0 {
		if c.h.First == 0 || c.next != 0 && c.next != c.h.First {
			return BadNumber
		}
		c.next = c.h.First
	}
	c.h.Messages += uint16(n)
	return c.advance(c.next, n)
}

// advance checks that the next n messages may begin with number.
func (c *frameCheck) advance(number, n uint64) Verdict {
	if number == 0 || c.next != 0 && c.next != number || number+n < number {
		return BadNumber
	}
	c.next = number + n
	return OK
}

// finish completes the summary after the last frame.
func (c *frameCheck) finish() Verdict {
	h := c.h
	if h.Messages == 0 {
		if h.First != 0 {
			return BadNumber
		}
		return OK
	}
	h.OneSet = c.first&messageInline == 0 && c.mixed&(messageInline|messageSet) == 0
	if h.OneSet {
		h.Set = uint16(c.first >> 32)
	}
	if (c.first|c.mixed)&(messageInline|messageHighSet) != 0 {
		h.SetMask = 0
	}
	return OK
}

// frame validates one frame that is neither padding nor a well-formed Message.
// It returns the size of the frame.
func (c *frameCheck) frame(b []byte) (n int, _ Verdict) {
	var fr Frame
	if len(b) < FrameHeaderBytes {
		return 0, BadFrame
	}
	n = FrameHeaderBytes + int(le.Uint16(b[2:]))
	if n > len(b) {
		return 0, BadFrame
	}
	t, flags := FrameType(b[0]), b[1]
	if t >= NumFrameTypes {
		if flags&FlagMaySkip == 0 {
			return 0, BadFrame
		}
		return n, OK
	}
	bad := frameVerdicts[t]
	if flags&^frameFlags[t] != 0 || !fr.decode(b[:n]) {
		return 0, bad
	}
	if v := c.order(&fr); v != OK {
		return 0, v
	}
	c.h.FrameTypes |= 1 << t
	switch t {
	case FrameFragment:
		return n, c.fragment(&fr)
	case FrameGroupSet:
		if fr.Count == 0 || fr.Total > MaxSetKeys || fr.Offset+fr.Count > fr.Total {
			return 0, bad
		}
	case FrameStamp:
		if fr.Member == 0 || fr.Count == 0 || fr.First == 0 || fr.First+uint64(fr.Count) < fr.First {
			return 0, bad
		}
	case FrameHandoff:
		if fr.Member == 0 || !ascendingShares(fr.Body) {
			return 0, bad
		}
	case FrameAccept:
		if fr.Member == 0 || fr.Seq == 0 || fr.First == 0 {
			return 0, bad
		}
	}
	return n, OK
}

var frameVerdicts = [NumFrameTypes]Verdict{BadPadding, BadMessage, BadFragment, BadGroupSet,
	BadStamp, BadHandoff, BadAccept}

// frameFlags are the flags that each frame type may have.
var frameFlags = [NumFrameTypes]uint8{
	FrameMessage:  FlagGuarantee | FlagInline,
	FrameFragment: FlagGuarantee | FlagInline | flagCodec | FlagBatch,
}

// order checks that fr may follow the frames before it.
func (c *frameCheck) order(fr *Frame) Verdict {
	rank, once := rankContent, false
	switch fr.Type {
	case FrameAccept:
		rank, once = rankAccept, true
	case FrameStamp:
		rank = rankStamp
	case FrameHandoff:
		rank, once = rankHandoff, true
	}
	if rank < c.rank || once && rank == c.rank {
		return BadOrder
	}
	c.rank = rank
	return OK
}

// fragment validates a Fragment.
func (c *frameCheck) fragment(fr *Frame) Verdict {
	n := uint64(len(fr.Body))
	switch {
	case n == 0 || uint64(fr.Offset)+n > uint64(fr.Total):
		return BadFragment
	case fr.Codec >= NumCodecs:
		return BadFragment
	case fr.Codec != CodecNone && fr.Total <= CodedHeaderBytes:
		return BadFragment
	case fr.Batch && (fr.Codec == CodecNone || fr.Inline || fr.Set == 0 || fr.Origin != 0):
		return BadFragment
	case fr.Inline && fr.Set > MaxSetKeys:
		return BadFragment
	case fr.Inline && fr.Codec == CodecNone && uint64(fr.Set)*GroupBytes > uint64(fr.Total):
		return BadFragment
	}
	if fr.Last() {
		c.h.Guarantees |= 1 << fr.Guarantee
	} else {
		c.h.Unfinished = true
		c.rank = rankUnfinished
	}
	return c.advance(fr.Number, fr.MessageCount())
}

// ascendingShares reports whether the members of the encoded shares are
// ascending and not 0.
func ascendingShares(b []byte) bool {
	last := uint32(0)
	for ; len(b) >= ShareBytes; b = b[ShareBytes:] {
		m := le.Uint32(b)
		if m <= last {
			return false
		}
		last = m
	}
	return true
}

// CheckBatch validates a decoded batch, whose contents Validator.Check has not
// seen. It must consist of count Message frames of guarantee g.
func CheckBatch(b []byte, g Guarantee, count uint16) Verdict {
	if len(b) > MaxBatchBytes {
		return BadLength
	}
	h := Header{First: 1}
	c := frameCheck{h: &h}
	for len(b) > 0 {
		if len(b) < MessageOverhead || le.Uint64(b)&messageMask != messageBits {
			return BadMessage
		}
		n, v := c.messages(b)
		if v != OK {
			return v
		}
		b = b[n:]
	}
	if h.Messages != count || h.Guarantees != 1<<g {
		return BadMessage
	}
	return OK
}
