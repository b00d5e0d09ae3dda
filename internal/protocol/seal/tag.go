package seal

import (
	"encoding/binary"

	"stampede/wire"
)

// A retransmission must have the contents of the first transmission. Without fresh bits, it even has its nonce. Package
// order checks that with a short tag for each Stream datagram that it holds: the ID of a cluster key, the fresh bits of
// one transmission, and 32 bits of the authentication tag with these. Like a CRC, this detects mistakes and not attacks.

// A TagKeeper stores the short tags of the datagrams that may be retransmitted.
type TagKeeper interface {
	// NoteSealed is called for each Stream datagram that is sealed.
	NoteSealed(config uint64, sender wire.ProcessorID, seq uint64, tag wire.ShortTag)
	// RenewTags replaces the tag of each datagram by the result of renew.
	RenewTags(renew func(b []byte, tag wire.ShortTag) wire.ShortTag)
}

// openedStream is a Stream datagram that was opened, and its short tag.
type openedStream struct {
	config uint64
	sender wire.ProcessorID
	seq    uint64
	tag    wire.ShortTag // zero if the datagram was of another kind
}

// shortTag returns the short tag of a Stream datagram that is sealed with s.keys[k], and ends with its tag.
func (s *Sealer) shortTag(k int, sealed []byte, fresh uint64) wire.ShortTag {
	return wire.ShortTag{Key: uint32(s.keys[k].id), Sum: binary.LittleEndian.Uint32(sealed[len(sealed)-4:]), Fresh: fresh}
}

// Tag returns the short tag of a Stream datagram that has just arrived. It must compute that only if the datagram is
// not the last one that was opened, for example because it came in pieces.
func (s *Sealer) Tag(h *wire.Header, b []byte) wire.ShortTag {
	if o := &s.opened; o.tag != (wire.ShortTag{}) && o.seq == h.Seq && o.sender == h.Sender && o.config == h.Config {
		return o.tag
	}
	return s.computeTag(s.active, b, 0)
}

// Differs reports whether the Stream datagram b does not match a short tag. It uses the tag's own key, which need not
// be the one that seals. Nothing matches a tag whose key was dropped; see renewTags.
func (s *Sealer) Differs(b []byte, tag wire.ShortTag) bool {
	k := s.findKey(ID(tag.Key))
	return k < 0 || s.computeTag(k, b, tag.Fresh) != tag
}

// computeTag returns the short tag of b with s.keys[k], or none if its header names no member. If b has changed, this uses
// a nonce twice, so neither the ciphertext nor the tag may leave the host.
func (s *Sealer) computeTag(k int, b []byte, fresh uint64) wire.ShortTag {
	var h wire.Header
	wire.ReadHeader(b, &h)
	_, from := s.findSender(h.Config, h.Sender)
	if from == nil {
		return wire.ShortTag{}
	}
	header := append(s.trial[:0], b[:wire.ClearBytes]...)
	markSealed(header, len(b)+wire.TagBytes, s.keys[k].id, fresh)
	s.trial = from.cipher(s, k, stream, h.Seq).Seal(header, s.numberNonce(h.Seq, fresh), b[wire.ClearBytes:], header)
	return s.shortTag(k, s.trial, fresh)
}

// renewTags replaces the tags of a key that is about to be dropped, because they could not be checked afterwards.
// A datagram that has changed keeps its tag, and so fails all later checks.
func (s *Sealer) renewTags(dropped ID) {
	s.opened = openedStream{}
	if s.Keeper == nil {
		return
	}
	s.Keeper.RenewTags(func(b []byte, tag wire.ShortTag) wire.ShortTag {
		if ID(tag.Key) != dropped || s.Differs(b, tag) {
			return tag
		}
		return s.computeTag(s.active, b, 0)
	})
}
