package wire

// FrameReader reads the frames of a Stream datagram in order. It skips padding
// and frames of unknown types. If the datagram was not validated, it stops at
// the first frame that it cannot decode.
//
// A FrameReader is a small value. Copy it to remember a place in the datagram.
type FrameReader struct {
	b      []byte
	at     int    // byte offset of the next frame to read
	number uint64 // message number that the next Message frame has
}

// NewFrameReader returns a reader of frames, which is a Stream datagram without
// its header. first is Header.First.
func NewFrameReader(frames []byte, first uint64) FrameReader {
	return FrameReader{b: frames, number: first}
}

// FrameReaderAt returns a reader that begins with the frame at an offset in frames. first
// is the number of the next Message frame from there.
func FrameReaderAt(frames []byte, offset int, first uint64) FrameReader {
	return FrameReader{b: frames, at: offset, number: first}
}

// Reset makes r what FrameReaderAt returns. That result would be built elsewhere and copied, and such a copy waits for all
// earlier writes of the CPU, including those that miss its cache.
func (r *FrameReader) Reset(frames []byte, offset int, first uint64) {
	r.b = frames
	r.at = offset
	r.number = first
}

// Skip moves r past frames that the caller has read from Rest, given their total size and their number of messages.
func (r *FrameReader) Skip(bytes, messages int) {
	r.at += bytes
	r.number += uint64(messages)
}

// Done reports whether the reader has reached the end of the datagram. If it is
// false after Next has returned false, the datagram is invalid.
func (r *FrameReader) Done() bool { return r.at >= len(r.b) }

// Number returns the number that the next Message frame has.
func (r *FrameReader) Number() uint64 { return r.number }

// Rest returns the frames from the next one on.
func (r *FrameReader) Rest() []byte { return r.b[r.at:] }

// Frame is a decoded frame. Fields that its type does not have are zero.
type Frame struct {
	Type      FrameType
	Flags     uint8
	Guarantee Guarantee   // delivery guarantee of a Message or Fragment frame
	Inline    bool        // whether the message of a Message or Fragment frame begins with its destination groups; Set is their number
	Batch     bool        // whether a Fragment frame is part of a compressed batch of messages; Set is their number
	Codec     Codec       // compression algorithm of a Fragment frame's message or batch
	Set       uint16      // id of the group set that a GroupSet frame announces, or that a message goes to; a count if Inline or Batch
	Origin    uint16      // number of the handle (an application's connection) that sent the message of a Message or Fragment frame
	Offset    uint32      // byte offset of a Fragment in its message, or index of a GroupSet frame's first group in its set
	Total     uint32      // size in bytes of a Fragment's whole message after any compression, or number of groups in a GroupSet frame's whole set
	Count     uint32      // number of datagrams that a Stamp frame orders, of shares in a Handoff frame, or of groups in a GroupSet frame
	Number    uint64      // sender's number of the message in a Message or Fragment frame; for a batch, that of its first message
	Member    ProcessorID // member whose datagrams a Stamp frame orders; the new sequencer in a Handoff; the old one in an Accept
	First     uint64      // sequence number of the first datagram that a Stamp frame orders; reserved in an Accept frame
	Seq       uint64      // sequence number of the datagram with the Handoff that an Accept frame answers
	Position  uint64      // reserved field of Handoff and Accept frames, which processors send as 0 and ignore

	// Body is the payload of a Message, the bytes of a Fragment, the keys of a
	// GroupSet or the shares of a Handoff. It aliases the datagram.
	Body []byte
	// End is the offset of the end of this frame in the bytes that were given to
	// NewFrameReader.
	End int
}

// Last reports whether a Fragment is the last one of its message or batch.
func (fr *Frame) Last() bool {
	return uint64(fr.Offset)+uint64(len(fr.Body)) == uint64(fr.Total)
}

// MessageCount returns the number of messages: 1, or the size of the batch.
func (fr *Frame) MessageCount() uint64 { return messageCount(fr.Batch, fr.Set) }

// Keys returns the groups of a GroupSet frame or of an inline Message.
func (fr *Frame) Keys() Keys {
	switch {
	case fr.Type == FrameGroupSet:
		return Keys(fr.Body)
	case fr.Type == FrameMessage && fr.Inline:
		keys, _, _ := SplitInline(fr.Set, fr.Body)
		return keys
	}
	return nil
}

// Payload returns the bytes of a Message that the application has sent: Body
// without groups.
func (fr *Frame) Payload() []byte {
	if fr.Inline {
		_, payload, _ := SplitInline(fr.Set, fr.Body)
		return payload
	}
	return fr.Body
}

// SplitInline splits a whole message into its groups and its payload. ok is
// false if the message is too short. That can happen only with a message that
// was compressed or not validated.
func SplitInline(keys uint16, message []byte) (_ Keys, payload []byte, ok bool) {
	n := int(keys) * GroupBytes
	if n > len(message) {
		return nil, nil, false
	}
	return Keys(message[:n:n]), message[n:], true
}

// Share returns share i of a Handoff, 0 <= i < Count.
func (fr *Frame) Share(i int) Share { return shareAt(fr.Body[i*ShareBytes:]) }

func shareAt(b []byte) Share {
	return Share{ProcessorID(le.Uint32(b)), le.Uint32(b[4:])}
}

// Next decodes the next frame into fr. It returns false if there is none.
func (r *FrameReader) Next(fr *Frame) bool {
	for r.at < len(r.b) {
		b := r.b[r.at:]
		if len(b) >= MessageOverhead && le.Uint64(b)&messageMask == messageBits {
			return r.nextMessageFrame(fr, b)
		}
		if len(b) < FrameHeaderBytes || b[0] == byte(FramePadding) {
			r.skipPadding()
			return false
		}
		if !fr.decode(b) {
			return false
		}
		fr.End += r.at
		r.at = fr.End
		switch fr.Type {
		case FrameMessage:
			fr.Number = r.number
			r.number++
		case FrameFragment:
			r.number = fr.Number + fr.MessageCount()
		}
		if fr.Type < NumFrameTypes {
			return true
		}
	}
	return false
}

// skipPadding moves to the end of the datagram if only zeros are left.
func (r *FrameReader) skipPadding() {
	if allZero(r.Rest()) {
		r.at = len(r.b)
	}
}

// nextMessageFrame is Next for a Message frame, which most frames are.
func (r *FrameReader) nextMessageFrame(fr *Frame, b []byte) bool {
	word := le.Uint64(b)
	n := FrameHeaderBytes + int(word>>16&0xffff)
	if n < MessageOverhead || n > len(b) {
		return false
	}
	// This is faster than one composite literal, which the compiler would build
	// in temporary memory and copy.
	*fr = Frame{}
	fr.Type = FrameMessage
	fr.Flags = uint8(word >> 8)
	fr.Guarantee = Guarantee(word >> 8 & FlagGuarantee)
	fr.Inline = word&messageInline != 0
	fr.Set = uint16(word >> 32)
	fr.Origin = uint16(word >> 48)
	fr.Number = r.number
	fr.End = r.at + n
	fr.Body = b[MessageOverhead:n:n]
	r.at += n
	r.number++
	return true
}

// Message is a decoded Message frame with the fields that its delivery needs.
type Message struct {
	Body      []byte // bytes of the message, which begin with Set group names if Inline; aliases the datagram, or a batch.Unpacker's buffer
	Number    uint64
	Set       uint16
	Origin    uint16
	Guarantee Guarantee
	Inline    bool
}

// NextMessage decodes the next Message frame into m and skips all other frames.
// It returns false if there is none. For datagrams with many small messages it
// is faster than Next.
func (r *FrameReader) NextMessage(m *Message) bool {
	for {
		b := r.b[r.at:]
		if len(b) < MessageOverhead {
			return false
		}
		word := le.Uint64(b)
		n := FrameHeaderBytes + int(word>>16&0xffff)
		if word&messageMask == messageBits && MessageOverhead <= n && n <= len(b) {
			m.Body = b[MessageOverhead:n:n]
			m.Number = r.number
			m.Set, m.Origin = uint16(word>>32), uint16(word>>48)
			m.Guarantee = Guarantee(word >> 8 & FlagGuarantee)
			m.Inline = word&messageInline != 0
			r.at += n
			r.number++
			return true
		}
		if FrameType(word) == FramePadding { // With b[0], the compiler would load word byte by byte.
			r.skipPadding()
			return false
		}
		if found, more := r.nextOther(m); found || !more {
			return found
		}
	}
}

// NextAlike decodes the next frame into m if it is like the Message frame that NextMessage or NextAlike has
// just decoded there: of the same size, guarantee, group set and origin. Otherwise it returns false, and m
// stays as it is.
//
// For such frames it is faster than NextMessage, because the CPU need not wait for the size of one frame to
// read the next.
func (r *FrameReader) NextAlike(m *Message) bool {
	size := MessageOverhead + len(m.Body)
	b := r.b[r.at-size:]
	if len(b) < 2*size || le.Uint64(b) != le.Uint64(b[size:]) {
		return false
	}
	m.Body = b[size+MessageOverhead : 2*size : 2*size]
	m.Number++
	r.at += size
	r.number++
	return true
}

// nextOther is one step of NextMessage over a frame of any type.
func (r *FrameReader) nextOther(m *Message) (found, more bool) {
	var fr Frame
	if !r.Next(&fr) {
		return false, false
	}
	if fr.Type != FrameMessage {
		return false, true
	}
	*m = Message{fr.Body, fr.Number, fr.Set, fr.Origin, fr.Guarantee, fr.Inline}
	return true, true
}

var zeroBlock [256]byte

// allZero reports whether b has only zeros. A comparison of blocks uses vector instructions, unlike a loop over b.
func allZero(b []byte) bool {
	for len(b) > len(zeroBlock) {
		if string(b[:len(zeroBlock)]) != string(zeroBlock[:]) {
			return false
		}
		b = b[len(zeroBlock):]
	}
	return string(b) == string(zeroBlock[:len(b)])
}

// decode decodes the frame at the start of b, but not the number of a Message.
// It returns false if the body has an impossible size or exceeds b. frameCheck
// validates the values.
func (fr *Frame) decode(b []byte) bool {
	head := le.Uint32(b)
	t, n := FrameType(head), FrameHeaderBytes+int(head>>16)
	*fr = Frame{Type: t, Flags: uint8(head >> 8), End: n}
	if n > len(b) {
		return false
	}
	body := b[FrameHeaderBytes:n:n]
	switch t {
	case FrameMessage:
		return fr.decodeMessage(body)
	case FrameFragment:
		return fr.decodeFragment(body)
	case FrameGroupSet:
		return fr.decodeGroupSet(body)
	case FrameStamp:
		return fr.decodeStamp(body)
	case FrameHandoff:
		return fr.decodeHandoff(body)
	case FrameAccept:
		return fr.decodeAccept(body)
	}
	fr.Body = body
	return true
}

func (fr *Frame) decodeMessage(b []byte) bool {
	if len(b) < MessageOverhead-FrameHeaderBytes {
		return false
	}
	fr.Guarantee = Guarantee(fr.Flags & FlagGuarantee)
	fr.Inline = fr.Flags&FlagInline != 0
	fr.Set, fr.Origin = le.Uint16(b), le.Uint16(b[2:])
	fr.Body = b[4:]
	return true
}

func (fr *Frame) decodeFragment(b []byte) bool {
	if len(b) < FragmentOverhead-FrameHeaderBytes || !fr.decodeMessage(b) {
		return false
	}
	fr.Codec = Codec(fr.Flags & flagCodec >> flagCodecAt)
	fr.Batch = fr.Flags&FlagBatch != 0
	fr.Number = le.Uint64(b[4:])
	fr.Offset, fr.Total = le.Uint32(b[12:]), le.Uint32(b[16:])
	fr.Body = b[20:]
	return true
}

func (fr *Frame) decodeGroupSet(b []byte) bool {
	if len(b) < 8 || (len(b)-8)%GroupBytes != 0 || le.Uint16(b[6:]) != 0 {
		return false
	}
	fr.Set = le.Uint16(b)
	fr.Total, fr.Offset = uint32(le.Uint16(b[2:])), uint32(le.Uint16(b[4:]))
	fr.Body = b[8:]
	fr.Count = uint32(len(fr.Body) / GroupBytes)
	return true
}

func (fr *Frame) decodeStamp(b []byte) bool {
	if len(b) != StampBytes-FrameHeaderBytes {
		return false
	}
	fr.Member, fr.Count, fr.First = ProcessorID(le.Uint32(b)), le.Uint32(b[4:]), le.Uint64(b[8:])
	return true
}

func (fr *Frame) decodeHandoff(b []byte) bool {
	if len(b) < HandoffOverhead-FrameHeaderBytes {
		return false
	}
	fr.Member, fr.Count, fr.Position = ProcessorID(le.Uint32(b)), le.Uint32(b[4:]), le.Uint64(b[8:])
	fr.Body = b[16:]
	return uint64(len(fr.Body)) == uint64(fr.Count)*ShareBytes
}

func (fr *Frame) decodeAccept(b []byte) bool {
	if len(b) != AcceptBytes-FrameHeaderBytes || le.Uint32(b[4:]) != 0 {
		return false
	}
	fr.Member, fr.Seq = ProcessorID(le.Uint32(b)), le.Uint64(b[8:])
	fr.Position, fr.First = le.Uint64(b[16:]), le.Uint64(b[24:])
	return true
}

// AppendTo appends fr to dst as it was encoded before. It is for tests and tools. It does
// not write the number of a Message, which follows from the frames around it.
func (fr *Frame) AppendTo(dst []byte) []byte {
	switch fr.Type {
	case FrameMessage:
		put := AppendMessage
		if fr.Inline {
			put = AppendInline
		}
		return append(put(dst, fr.Guarantee, fr.Set, fr.Origin, len(fr.Body)), fr.Body...)
	case FrameFragment:
		f := Fragment{fr.Guarantee, fr.Inline, fr.Batch, fr.Codec, fr.Set, fr.Origin, fr.Number, fr.Offset, fr.Total}
		return append(AppendFragment(dst, &f, len(fr.Body)), fr.Body...)
	case FrameGroupSet:
		keys := make([]Group, fr.Keys().Len())
		for i := range keys {
			keys[i] = fr.Keys().At(i)
		}
		return AppendGroupSet(dst, fr.Set, uint16(fr.Total), uint16(fr.Offset), keys)
	case FrameStamp:
		return AppendStamp(dst, fr.Member, fr.Count, fr.First)
	case FrameHandoff:
		shares := make([]Share, len(fr.Body)/ShareBytes)
		for i := range shares {
			shares[i] = fr.Share(i)
		}
		return AppendHandoff(dst, fr.Member, fr.Position, shares)
	case FrameAccept:
		return AppendAccept(dst, fr.Member, fr.Seq, fr.Position, fr.First)
	}
	return dst
}
