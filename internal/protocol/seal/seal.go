// Package seal encrypts and authenticates datagrams.
//
// The protocol knows nothing of encryption. Package core seals what the protocol sends, and opens
// what arrives before the protocol sees it. A sealed datagram is:
//
//	first 40 bytes of the header | rest of the header, and the body | tag | nonce
//	clear                        | encrypted                        | the seal
//
// The tag proves that somebody with the key has made the datagram, and that nobody has changed
// it. The nonce is a number that makes each encryption different: a key must never seal two
// different datagrams with one nonce. So there are three classes of datagrams, by kind:
//
//	stream      Stream: AES-256-GCM. The nonce has the number of the datagram. That is in the
//	            header, so the seal does not repeat it. A repair is the same datagram again, and
//	            has the same number.
//	ack         Ack, Nack, Hello: AES-256-GCM. The nonce is a counter.
//	membership  all others: XChaCha20-Poly1305. The nonce is random. These datagrams are rare,
//	            and processors send them before they know each other.
//
// For the first two classes, each sender has new keys in each configuration, so its numbers and
// counters can begin again. A copied virtual machine does repeat them, so their nonces also have 64 fresh
// bits, unless a member is too old for that. See fresh.go.
//
// docs/protocol.md describes the format and the keys. docs/security.md explains why no nonce is
// used for two datagrams.
package seal

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"

	"stampede/batch"
	"stampede/wire"
)

// Sealer seals and opens the datagrams of one processor. It is not safe for concurrent use.
type Sealer struct {
	// Random is the source of nonces and, in package core, of salts.
	Random io.Reader

	// Salts returns the ID and the salts, ascending by member, of the configuration whose
	// wire.ConfigID.Tag is config. It returns no salts if this processor does not take part in
	// it. It must be set before the first datagram.
	//
	// This processor must have chosen its own salt at random for this configuration. Keys
	// depend on salts. So if ConfigIDs and numbers repeat, the keys are still new.
	Salts func(config uint64) (wire.ConfigID, []wire.Salt)

	// LogSalts is called when the keys of a configuration come into use. It must not keep salts. It may be nil.
	LogSalts func(id wire.ConfigID, salts []wire.Salt)

	// Received returns the number up to which this processor has all Stream datagrams of a
	// member of such a configuration. nil = always 0.
	Received func(config uint64, id wire.ProcessorID) uint64

	// Keeper gets the short tags of the present configuration; see tag.go. It may be nil.
	Keeper TagKeeper

	// AllowsFresh reports whether all members of a configuration can open datagrams with wire.FlagFresh. It is asked
	// once, together with Salts. nil = never.
	AllowsFresh func(config uint64) bool

	// Clock returns the time in ns for the fresh bits. It must read the clock in each call. Without it, they depend on
	// Random alone.
	Clock func() int64

	// Recorded is set to open datagrams from a recording: their numbers are not checked.
	Recorded bool

	cluster        uint64
	keys           [MaxKeys]clusterKey
	active         int              // index of the cluster key with which outgoing datagrams are encrypted
	configurations []*configuration // keys and counters of the configurations in use, and perhaps of some that have ended
	skip           uint64           // number of nonce counters to leave out before the next Ack, Nack or Hello, for tests and fuzzing

	buffer []byte   // memory of the encrypted datagrams that the last call of Seal produced; the next call reuses it
	parts  [][]byte // plaintext pieces (an iovec) of the datagram that is being encrypted
	nonce  [chacha20poly1305.NonceSizeX]byte
	fresh  freshSource

	opened openedStream // the datagram that was opened last
	trial  []byte       // memory for computeTag
}

// New returns a Sealer that seals with the first of the keys, of which there is at least one.
// random must be as good as crypto/rand.Reader, and must not return an error.
func New(cluster uint64, random io.Reader, keys ...Key) (*Sealer, error) {
	if len(keys) == 0 {
		return nil, errors.New("there is no key")
	}
	if _, err := newGCM(make([]byte, KeyBytes)); err != nil {
		return nil, fmt.Errorf("AES-GCM cannot be used: %w", err) // with GODEBUG=fips140=only
	}
	s := &Sealer{cluster: cluster, Random: random}
	for _, k := range keys {
		if err := s.Add(k); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Successor returns a new Sealer with the same keys, for another processor of the cluster. s must not be used afterwards.
func (s *Sealer) Successor() *Sealer {
	defer clear(s.keys[:])
	return &Sealer{cluster: s.cluster, Random: s.Random, Clock: s.Clock, keys: s.keys, active: s.active}
}

// Skip leaves out the next n counters of Acks and Nacks. With it, tests and stampede fuzz can
// speak in the name of another processor.
func (s *Sealer) Skip(n uint64) { s.skip += n }

// class says how datagrams are sealed, see the package comment.
type class int

const (
	stream class = iota
	ack
	membership
)

// String returns the name of c, from which keys are derived.
func (c class) String() string { return [...]string{"stream", "ack", "membership"}[c] }

func classOf(k wire.Kind) class {
	switch k {
	case wire.KindStream:
		return stream
	case wire.KindAck, wire.KindNack, wire.KindHello:
		return ack
	}
	return membership
}

// nonceBytes is the size of what the seal contains of the nonce, by class.
var nonceBytes = [...]int{stream: 0, ack: 8, membership: chacha20poly1305.NonceSizeX}

// Overhead returns by how many bytes sealing makes a datagram of a kind longer, without wire.FreshBytes.
func Overhead(k wire.Kind) int { return wire.TagBytes + nonceBytes[classOf(k)] }

// cipherStepBytes is how many bytes Go's AES-GCM encrypts at once. Bytes after the last whole step
// take three times as long.
const cipherStepBytes = 128

// ClearDatagramBytes returns how long a Stream datagram should be, so that it has at most n bytes
// when it is sealed. It leaves up to one percent of n unused to avoid an incomplete step of the
// cipher. For example, 1472 bytes have room for 1408 encrypted ones, which are eleven steps.
func ClearDatagramBytes(n int) int {
	n -= wire.TagBytes + wire.FreshBytes
	if rest := (n - wire.ClearBytes) % cipherStepBytes; rest*100 <= n {
		n -= rest
	}
	return n
}

// Seal appends the datagrams of in to out, sealed. They are valid until the next Seal.
func (s *Sealer) Seal(in, out *batch.SendBatch) {
	size := 0
	for i := range in.Trains {
		size += in.Trains[i].Bytes + in.Trains[i].Count*wire.SealBytes
	}
	if size > cap(s.buffer) {
		s.buffer = make([]byte, 0, size+size/2)
	}
	s.buffer = s.buffer[:0]
	s.fresh.bits = 0
	for i := range in.Trains {
		t := &in.Trains[i]
		cutter, first := in.Cutter(t), len(out.Trains)
		for range t.Count {
			s.parts = cutter.Next(s.parts[:0])
			switch b := s.seal(); {
			case b == nil:
			case t.Count == 1 || t.Link != 0 && !isHello(s.parts[0]):
				out.AddAlone(t.To, &batch.Datagram{Bytes: b})
			default:
				out.Add(t.To, &batch.Datagram{Bytes: b})
			}
		}
		for k := first; k < len(out.Trains); k++ {
			out.Trains[k].Link = t.Link
		}
	}
}

// isHello reports whether a datagram is a Hello. A train of Hellos tests a link, so it must stay a train.
func isHello(b []byte) bool {
	var h wire.Header
	wire.ReadHeader(b, &h)
	return h.Kind == wire.KindHello
}

// seal seals the datagram in s.parts, and appends it to s.buffer. It returns nil if the
// configuration of the datagram has ended: then there is no key for it.
func (s *Sealer) seal() []byte {
	var h wire.Header
	wire.ReadHeader(s.parts[0], &h)
	c, k := classOf(h.Kind), s.active
	if c == membership {
		if wanted := s.findKey(KeyOf(s.parts[0])); wanted >= 0 { // see wire.PutKey
			k = wanted
		}
	}
	var config *configuration
	var from *sender
	if c != membership {
		config, from = s.findSender(h.Config, h.Sender)
		if from == nil {
			return nil
		}
	}
	at := len(s.buffer)
	b := append(s.buffer, s.parts[0][:wire.ClearBytes]...)
	header := b[at:]
	var fresh uint64
	if config != nil && config.allowsFresh {
		fresh = s.freshBits()
	}
	markSealed(header, int(h.Length)+Overhead(h.Kind), s.keys[k].id, fresh)
	plain := s.parts[0][wire.ClearBytes:]
	if len(s.parts) > 1 {
		// The cipher needs one piece. This one lies where the cipher writes, which it allows.
		plain = append(b, plain...)[len(b):]
		for _, p := range s.parts[1:] {
			plain = append(plain, p...)
		}
	}
	var aead cipher.AEAD
	var nonce []byte
	number := h.Seq
	if c == membership {
		aead, nonce = s.keys[k].membership, s.randomNonce(&s.keys[k].key, header, plain)
	} else {
		if c == ack {
			number = s.nextCounter(config)
		}
		aead, nonce = from.cipher(s, k, c, number), s.numberNonce(number, fresh)
	}
	b = aead.Seal(b, nonce, plain, header)
	if c == stream && s.Keeper != nil {
		s.Keeper.NoteSealed(h.Config, h.Sender, h.Seq, s.shortTag(k, b, fresh))
	}
	if fresh != 0 {
		b = binary.LittleEndian.AppendUint64(b, fresh)
	}
	switch c {
	case ack:
		b = binary.LittleEndian.AppendUint64(b, number)
	case membership:
		b = append(b, nonce...)
	}
	s.buffer = b
	return b[at:]
}

// randomNonce returns a nonce for a membership datagram: a hash of random bytes, the datagram and
// the cluster key. Two copies of a virtual machine may draw the same random bytes. Even then, only
// equal datagrams get equal nonces.
func (s *Sealer) randomNonce(k *Key, header, plain []byte) []byte {
	nonce := s.nonce[:]
	if _, err := io.ReadFull(s.Random, nonce); err != nil {
		panic(err) // see New
	}
	copy(nonce, k.derive("nonce", slices.Concat(nonce, header, plain), len(nonce)))
	return nonce
}

// Open opens the datagram b, and returns it as it was before it was sealed. The result is in the
// memory of b. If the verdict is not wire.OK, the contents of b are undefined.
//
// Open computes nothing for a datagram that names no valid key or no member of a configuration.
// It believes nothing that a datagram says before the tag has proved that it is genuine.
func (s *Sealer) Open(b []byte) ([]byte, wire.Verdict) { return s.open(b, true) }

// Peek is Open, but does not remember the counter of an Ack or Nack: a later Open still accepts it.
func (s *Sealer) Peek(b []byte) ([]byte, wire.Verdict) { return s.open(b, false) }

func (s *Sealer) open(b []byte, remember bool) ([]byte, wire.Verdict) {
	var h wire.Header
	if v := wire.ReadSealed(b, &h, s.cluster); v != wire.OK {
		return nil, v
	}
	c := classOf(h.Kind)
	end := len(b) - Overhead(h.Kind) // where the seal begins
	isFresh := h.Flags&wire.FlagFresh != 0 && c != membership
	if isFresh {
		end -= wire.FreshBytes
	}
	if end < wire.HeaderBytes {
		return nil, wire.Short
	}
	k := s.findKey(KeyOf(b))
	if k < 0 {
		return nil, wire.NoKey
	}
	encrypted, nonce := b[wire.ClearBytes:end+wire.TagBytes], b[end+wire.TagBytes:]
	var fresh uint64
	if isFresh {
		fresh = binary.LittleEndian.Uint64(nonce)
		nonce = nonce[wire.FreshBytes:]
		if fresh == 0 { // In a short tag, 0 means that the flag was not set.
			return nil, wire.BadSeal
		}
	}
	aead, number := s.keys[k].membership, h.Seq
	var config *configuration
	var from *sender
	if c != membership {
		if c == ack {
			number = binary.LittleEndian.Uint64(nonce)
		}
		if config, from = s.findSender(h.Config, h.Sender); from == nil {
			return nil, wire.BadConfig
		}
		if !s.Recorded && !s.inReach(config, from, &h, number) {
			return nil, wire.BadNumber
		}
		aead, nonce = from.cipher(s, k, c, number), s.numberNonce(number, fresh)
	}
	if _, err := aead.Open(encrypted[:0], nonce, encrypted, b[:wire.ClearBytes]); err != nil {
		return nil, wire.BadSeal
	}
	if c == ack && !s.Recorded {
		config.highest = max(config.highest, number)
		seen := &from.opened
		if !remember {
			unchanged := *seen
			seen = &unchanged
		}
		// A Hello on a slow link may be far behind the window. Package links checks its number instead.
		if h.Kind != wire.KindHello && !seen.accept(number) {
			return nil, wire.Replayed
		}
	}
	s.opened.tag = wire.ShortTag{}
	if c == stream {
		s.opened = openedStream{config: h.Config, sender: h.Sender, seq: h.Seq, tag: s.shortTag(k, encrypted, fresh)}
	}
	wire.MarkOpened(b, end)
	return b[:end:end], wire.OK
}
