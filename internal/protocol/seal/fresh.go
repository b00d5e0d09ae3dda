package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"

	"stampede/wire"
)

// A virtual machine that is cloned, or restored from a snapshot, repeats the numbers and counters of the original under
// the same keys. So each call of Seal puts 64 fresh bits into its nonces, and sends them after the tag.
//
// The bits have two sources, because neither is enough. Copies get the same random bytes until their kernels learn of a
// new VM generation ID, if ever. But they hardly seal in the same nanosecond.
//
// The datagrams of a batch are complete before the clock is read. If the machine is copied after that, both copies seal
// the same datagrams, which is harmless. So the bits must never be kept for a later batch.

// randomLife is how long the same random bytes are used, in ns. Before Linux 6.11, new ones take a system call.
const randomLife = 1_000_000

// freshSource is the state of freshBits.
type freshSource struct {
	bits    uint64                // result for the present call of Seal; 0 = not drawn yet
	random  [wire.FreshBytes]byte // random part of the input
	drawnAt uint64                // time (ns) at which random was read
	mixer   cipher.Block          // encrypts the input, so that the bits do not show the host's timing
	block   [aes.BlockSize]byte   // memory for the mixer
}

// freshBits returns the fresh bits for the nonces of the present call of Seal. They are never 0.
func (s *Sealer) freshBits() uint64 {
	if s.fresh.bits == 0 {
		s.drawFresh()
	}
	return s.fresh.bits
}

func (s *Sealer) drawFresh() {
	f := &s.fresh
	if f.mixer == nil {
		mixer, err := aes.NewCipher(s.keys[s.active].key.derive("fresh", nil, KeyBytes))
		if err != nil {
			panic(err) // New has tried it
		}
		f.mixer = mixer
	}
	var now uint64
	if s.Clock != nil {
		now = uint64(s.Clock())
	}
	if now == 0 || now-f.drawnAt >= randomLife { // also true if the clock was set back
		if _, err := io.ReadFull(s.Random, f.random[:]); err != nil {
			panic(err) // see New
		}
		f.drawnAt = now
	}
	copy(f.block[:], f.random[:])
	binary.LittleEndian.PutUint64(f.block[len(f.random):], now)
	f.mixer.Encrypt(f.block[:], f.block[:])
	f.bits = max(binary.LittleEndian.Uint64(f.block[:]), 1)
}

// numberNonce returns the nonce for a number: the low half of fresh, the low half of the number, and the XOR of their
// high halves. The 4 bytes in the middle differ for all numbers of one key, however bad the fresh bits are.
func (s *Sealer) numberNonce(n, fresh uint64) []byte {
	nonce := s.nonce[:12]
	binary.LittleEndian.PutUint32(nonce, uint32(fresh))
	binary.LittleEndian.PutUint32(nonce[4:], uint32(n))
	binary.LittleEndian.PutUint32(nonce[8:], uint32((n^fresh)>>32))
	return nonce
}

// markSealed is wire.MarkSealed for a datagram that has fresh bits, unless they are 0. length does not count them.
func markSealed(header []byte, length int, key ID, fresh uint64) {
	if fresh != 0 {
		wire.MarkFresh(header)
		length += wire.FreshBytes
	}
	wire.MarkSealed(header, length, uint32(key))
}
