package batch

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"stampede/internal/crc32c"
	"stampede/wire"
)

// DefaultMaxUnpacked is the default of Unpacker.MaxMessage.
const DefaultMaxUnpacked = 1 << 20

// ErrMalformed means that a datagram is not from a Packer, or is damaged.
var ErrMalformed = errors.New("batch: malformed datagram")

// Unpacker turns the datagrams of one Packer into messages again. It joins fragments
// and decompresses. Use one for each sender. The zero value is ready to use. It is not
// safe for concurrent use.
//
// Like UDP, it repairs nothing: messages can be lost, repeated or out of order, which
// their numbers show. A message in fragments is dropped unless they all arrive in order.
//
// A sender may restart: a checksum in each header keeps its new fragments from being joined to old ones.
type Unpacker struct {
	// MaxMessage limits the size of a message that must be joined or decompressed, and
	// so the memory of the Unpacker. If it is zero, DefaultMaxUnpacked is used.
	MaxMessage int

	// Incomplete counts the messages and compressed batches that were dropped after a
	// fragment of them had arrived.
	Incomplete uint64

	current wire.Fragment // header of the message that the last received fragment belonged to, with Offset set to 0
	joining bool          // whether a fragmented message is being reassembled: it is neither complete nor dropped
	joined  []byte        // bytes of the message being reassembled that have arrived so far
	crc     uint32        // CRC-32C of the bytes reassembled so far
	decoded []byte
	decoder wire.Decoder
}

// Unpack calls deliver for each message that is complete with this datagram, in order.
// m.Body is valid only during the call. m.Number is what Packer.Append has returned.
// Unpack ignores runts and announcements of group sets.
//
// The error wraps ErrMalformed or ErrTooLarge. The Unpacker remains usable after it, and
// has delivered the messages that it could read.
func (u *Unpacker) Unpack(datagram []byte, deliver func(m wire.Message)) (err error) {
	var h wire.Header
	if wire.ReadHeader(datagram, &h) != wire.OK || h.Kind != wire.KindStream || h.Flags != 0 || int(h.Length) != len(datagram) {
		if IsRunt(datagram) {
			return nil
		}
		return fmt.Errorf("%w: its %d bytes do not begin with a header from Packer.Flush or Datagram.PutHeader",
			ErrMalformed, len(datagram))
	}
	frames := wire.NewFrameReader(datagram[wire.HeaderBytes:], h.First)
	var fr wire.Frame
	for frames.Next(&fr) {
		var e error
		switch fr.Type {
		case wire.FrameMessage:
			e = deliverFrame(&fr, fr.Body, deliver)
		case wire.FrameFragment:
			e = u.join(&fr, uint32(h.Stable), deliver)
		}
		if err == nil {
			err = e
		}
	}
	if err == nil && !frames.Done() {
		err = fmt.Errorf("%w: its last %d bytes are no frame", ErrMalformed, len(frames.Rest()))
	}
	return err
}

// deliverFrame delivers body as the message that fr describes.
func deliverFrame(fr *wire.Frame, body []byte, deliver func(wire.Message)) error {
	if len(body) < keyBytes(fr) {
		return fmt.Errorf("%w: message %d is shorter than its keys", ErrMalformed, fr.Number)
	}
	deliver(wire.Message{Body: body, Number: fr.Number, Set: fr.Set, Origin: fr.Origin, Guarantee: fr.Guarantee, Inline: fr.Inline})
	return nil
}

// keyBytes returns the size of the keys that the message of fr begins with.
func keyBytes(fr *wire.Frame) int {
	if !fr.Inline {
		return 0
	}
	return int(fr.Set) * wire.GroupBytes
}

// join adds a fragment to its message, and delivers the message if it is complete. prefixSum is from the
// header of the fragment's datagram; see checkValue.
func (u *Unpacker) join(fr *wire.Frame, prefixSum uint32, deliver func(wire.Message)) error {
	if len(fr.Body) == 0 || uint64(fr.Offset)+uint64(len(fr.Body)) > uint64(fr.Total) {
		return fmt.Errorf("%w: a fragment lies outside message %d", ErrMalformed, fr.Number)
	}
	if fr.Offset > 0 && prefixSum == 0 {
		u.drop()
		return fmt.Errorf("%w: a fragment of message %d has no checksum: if its sender runs 0.2.0 or older, build it with 0.18.0 or later", ErrMalformed, fr.Number)
	}
	f := wire.Fragment{
		Guarantee: fr.Guarantee, Inline: fr.Inline, Batch: fr.Batch, Codec: fr.Codec,
		Set: fr.Set, Origin: fr.Origin, Number: fr.Number, Total: fr.Total,
	}
	if f != u.current || !u.joining && fr.Offset == 0 {
		u.drop()
		u.current, u.joining, u.joined, u.crc = f, true, u.joined[:0], 0
		if err := u.checkSize(fr, int64(fr.Total)); err != nil {
			u.drop()
			return err
		}
	}
	switch have := uint32(len(u.joined)); {
	case !u.joining: // a duplicate, or the message was dropped
		return nil
	case fr.Offset > have:
		u.drop()
		return nil
	case fr.Offset < have:
		if bytes.HasPrefix(u.joined[fr.Offset:], fr.Body) { // a duplicate
			return nil
		}
		u.drop() // the sender has restarted; its new message may begin with the same bytes
		u.joined = u.joined[:fr.Offset]
		u.crc = crc32c.Update(0, u.joined)
		if u.joining = fr.Offset == 0 || prefixSum == checkValue(u.crc); !u.joining {
			return nil
		}
	case fr.Offset > 0 && prefixSum != checkValue(u.crc):
		u.drop()
		return nil
	}
	u.joined = append(u.joined, fr.Body...)
	if !fr.Last() {
		u.crc = crc32c.Update(u.crc, fr.Body)
		return nil
	}
	u.joining = false
	if fr.Codec == wire.CodecNone && !fr.Batch {
		return deliverFrame(fr, u.joined, deliver)
	}
	return u.decompress(fr, deliver)
}

// drop gives up the message that is being joined, if there is one.
func (u *Unpacker) drop() {
	if u.joining {
		u.joining = false
		u.Incomplete++
	}
}

// checkSize returns an error if the message or batch of fr may not have n bytes.
func (u *Unpacker) checkSize(fr *wire.Frame, n int64) error {
	limit := DefaultMaxUnpacked
	if u.MaxMessage > 0 {
		limit = min(u.MaxMessage, maxTotal)
	}
	if !fr.Batch {
		n -= int64(min(keyBytes(fr), wire.MaxSetKeys*wire.GroupBytes))
	}
	switch {
	case fr.Batch && n > wire.MaxBatchBytes:
		return fmt.Errorf("%w: a batch has %d bytes", ErrMalformed, n)
	case !fr.Batch && n > int64(limit):
		return fmt.Errorf("%w: message %d has %d bytes, and Unpacker.MaxMessage is %d", ErrTooLarge, fr.Number, n, limit)
	}
	return nil
}

// decompress delivers the message or batch in u.joined, whose last fragment is fr.
func (u *Unpacker) decompress(fr *wire.Frame, deliver func(wire.Message)) error {
	n, _ := wire.DecodedLen(u.joined) // Decode reports a missing length
	if err := u.checkSize(fr, int64(n)); err != nil {
		u.Incomplete++
		return err
	}
	u.decoded = slices.Grow(u.decoded[:0], n)[:n]
	if _, err := u.decoder.Decode(u.decoded, u.joined, fr.Codec); err != nil {
		u.Incomplete++
		return fmt.Errorf("%w: message %d: %w", ErrMalformed, fr.Number, err)
	}
	if !fr.Batch {
		return deliverFrame(fr, u.decoded, deliver)
	}
	frames := wire.NewFrameReader(u.decoded, fr.Number)
	var m wire.Frame
	for frames.Next(&m) && m.Type == wire.FrameMessage {
		if err := deliverFrame(&m, m.Body, deliver); err != nil {
			return err
		}
	}
	if !frames.Done() || frames.Number()-fr.Number != fr.MessageCount() {
		return fmt.Errorf("%w: the batch with message %d does not consist of %d messages", ErrMalformed, fr.Number, fr.Set)
	}
	return nil
}
