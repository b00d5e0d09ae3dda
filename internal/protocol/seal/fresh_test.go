package seal

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"testing"

	"stampede/wire"
)

// stuck is a broken source of random bytes.
type stuck struct{}

func (stuck) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// setFresh decides whether s seals with fresh bits, also in the configurations that it knows already.
func setFresh(s *Sealer, isFresh bool) {
	s.AllowsFresh = func(uint64) bool { return isFresh }
	for _, c := range s.configurations {
		c.allowsFresh = isFresh
	}
}

// keyStreamOf returns the first bytes that the cipher adds when s seals the datagram d.
func keyStreamOf(s *Sealer, d []byte) (k [32]byte) {
	subtle.XORBytes(k[:], d[wire.ClearBytes:wire.HeaderBytes], sealed(s, d)[wire.ClearBytes:])
	return k
}

// Two Sealers with the same history are copies of a virtual machine. Either source of fresh bits must set them apart.
func TestCopiesRepeatNoKeyStream(t *testing.T) {
	for name, c := range map[string]struct {
		later      int64 // by how many ns the second copy seals later
		isReseeded bool
		pause      int64 // ns from the last datagram before the copy to the next
	}{
		"without a generation ID":   {later: 1},
		"before the kernel reseeds": {later: 1, pause: randomLife},
		"in the same tick":          {isReseeded: true, pause: randomLife},
	} {
		for _, kind := range []wire.Kind{wire.KindStream, wire.KindAck, wire.KindNack, wire.KindHello} {
			var keyStreams [2][32]byte
			for i := range keyStreams {
				s, _ := two(t)
				setFresh(s, true)
				now := int64(1 << 60)
				s.Clock = func() int64 { return now }
				sealed(s, datagram(kind, 1, "before the copy"))
				now += c.pause + int64(i)*c.later
				if c.isReseeded {
					s.Random = rand.NewChaCha8([32]byte{9, byte(i)})
				}
				keyStreams[i] = keyStreamOf(s, datagram(kind, 2, fmt.Sprint("copy ", i)))
			}
			if keyStreams[0] == keyStreams[1] {
				t.Errorf("%s: both copies seal a %v with the same key and nonce", name, kind)
			}
		}
	}
}

// One machine must be safe without any help from its clock and its generator.
func TestBrokenSourcesRepeatNoKeyStream(t *testing.T) {
	from, other := two(t)
	seen := map[[32]byte]string{}
	for _, base := range []uint64{1, numbersPerKey - 3, 1<<32 - 3, 1<<32 + numbersPerKey - 3, 1<<33 - 3} {
		for i := range uint64(6) {
			for _, s := range []*Sealer{from, other} {
				for _, isFresh := range []bool{false, true} {
					setFresh(s, isFresh)
					s.Random, s.Clock = stuck{}, func() int64 { return 7 }
					d := datagram(wire.KindStream, base+i, fmt.Sprint(base+i))
					keyStream := keyStreamOf(s, d)
					if first, ok := seen[keyStream]; ok && first != string(d) {
						t.Errorf("datagram %d has the key stream of another", base+i)
					}
					seen[keyStream] = string(d)
				}
			}
		}
	}
}

func TestFreshDatagramsCannotBeChangedOrReplayed(t *testing.T) {
	from, to := two(t)
	setFresh(from, true)
	for _, k := range []wire.Kind{wire.KindStream, wire.KindAck, wire.KindHello} {
		d := datagram(k, 3, "body")
		b := sealed(from, d)
		for bit := range 8 * len(b) {
			forged := bytes.Clone(b)
			forged[bit/8] ^= 1 << (bit % 8)
			if _, v := to.Open(bytes.Clone(forged)); v == wire.OK || v == wire.Replayed {
				t.Errorf("%v with bit %d changed: %v", k, bit, v)
			}
			if k != wire.KindStream && bit/8 >= len(b)-4 { // The same change in the fresh bits restores the nonce.
				forged[bit/8-8] ^= 1 << (bit % 8)
				for _, to.Recorded = range []bool{true, false} {
					if _, v := to.Open(bytes.Clone(forged)); v == wire.OK || v == wire.Replayed {
						t.Errorf("%v with another counter and the same nonce: %v", k, v)
					}
				}
			}
		}
		if got, v := to.Open(bytes.Clone(b)); v != wire.OK || !bytes.Equal(got, d) {
			t.Errorf("%v: %v", k, v)
		}
		if _, v := to.Open(b); k == wire.KindAck && v != wire.Replayed {
			t.Errorf("a replayed Ack: %v", v)
		}
	}
}

func TestTagsOfFreshDatagramsShowChangesAcrossAKeyRotation(t *testing.T) {
	for changeAt := range 5 { // 4 means never.
		from, to := two(t)
		setFresh(from, true)
		setFresh(to, true)
		b, _ := to.Open(sealed(from, datagram(wire.KindStream, 9, "payload")))
		var h wire.Header
		wire.ReadHeader(b, &h)
		d := &keptDatagram{b, to.Tag(&h, b)}
		next := Key{2}
		for i, step := range []func(){
			func() { sealed(to, d.bytes) }, // a retransmission by this member, with its own fresh bits
			func() { to.Add(next) },
			func() { to.Use(next.ID()) },
			func() { to.Keeper = d; to.Drop(new(Key{1}).ID()) },
		} {
			if step(); i == changeAt {
				d.bytes[wire.HeaderBytes]++
			}
			if differs := to.Differs(d.bytes, d.tag); differs != (i >= changeAt) {
				t.Errorf("changed after step %d: Differs is %v after step %d", changeAt, differs, i)
			}
		}
	}
}

func TestFreshBitsDoNotShowTheClock(t *testing.T) {
	s, _ := two(t)
	now := int64(1 << 60)
	setFresh(s, true)
	s.Clock = func() int64 { now += 1234; return now }
	draw := func() uint64 {
		b := sealed(s, datagram(wire.KindStream, 1, "body"))
		return binary.LittleEndian.Uint64(b[len(b)-wire.FreshBytes:])
	}
	first, second := draw(), draw()
	if difference := first ^ second; bits.Len64(difference) < 32 {
		t.Errorf("two batches that are 1234 ns apart differ only by %d", difference)
	}
}
