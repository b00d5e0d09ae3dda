package sim

import (
	"crypto/subtle"
	"encoding/binary"

	"stampede/internal/protocol/seal"
	"stampede/wire"
)

// This file finds nonces that were used twice. Two different datagrams under one key and nonce tell an
// outsider how their contents differ, and how to forge others. To find such a pair, this file compares
// what is on the wire with what was sealed. So it does not depend on how package seal derives keys.

// nonces observes sealed datagrams.
type nonces struct {
	*scene
	tags        map[keyStream][wire.TagBytes]byte
	lastCounter []uint64                      // by node: the counter of the last Ack, Nack or Hello that it has sent
	opened      []map[sealingMember]*counters // by node: the Acks and Nacks that it has received
}

func observeNonces(s *scene) *nonces {
	o := &nonces{s, map[keyStream][wire.TagBytes]byte{}, make([]uint64, len(s.nodes)), make([]map[sealingMember]*counters, len(s.nodes))}
	s.onStart.subscribe(func(n *node) {
		o.lastCounter[n.i] = 0
		o.opened[n.i] = map[sealingMember]*counters{}
	})
	s.onSend.subscribe(func(p *parcel) {
		if p.from.set.Seal {
			o.checkNonce(p.from, p.b, p.clear)
		}
	})
	s.onReceive.subscribe(func(r receipt) {
		o.checkFresh(r)
		if r.confirmed { // otherwise it must not use up the counter of its copy on another path
			o.checkReplay(r.to, r.parcel, r.verdict)
		}
	})
	return o
}

// keyStream is the first 16 bytes that a cipher adds to the bytes that it encrypts. Two are equal only
// if the keys and the nonces are.
type keyStream [16]byte

// forgedTag stands for the tag of a datagram that was forged with the key. A forged datagram may have
// the nonce of a genuine one. The check does not report that, because the processors are not to blame.
var forgedTag [wire.TagBytes]byte

func (o *nonces) noteForged(sealed, clear []byte) { o.tags[keyStreamOf(sealed, clear)] = forgedTag }

// keyStreamOf returns the key stream of a sealed datagram that was clear before.
func keyStreamOf(sealed, clear []byte) (k keyStream) {
	subtle.XORBytes(k[:], sealed[wire.ClearBytes:][:len(k)], clear[wire.ClearBytes:])
	return k
}

// checkNonce fails if a processor sends a datagram whose key and nonce have sealed a different one
// before. clear is the datagram before it was sealed. A repair is the same datagram, and has the same
// tag.
func (o *nonces) checkNonce(n *node, b, clear []byte) {
	var h wire.Header
	wire.ReadHeader(b, &h)
	if h.Kind == wire.KindAck || h.Kind == wire.KindNack || h.Kind == wire.KindHello {
		o.lastCounter[n.i] = counterOf(b)
	}
	o.coverage.Nonces++
	used, tag := keyStreamOf(b, clear), [wire.TagBytes]byte(b[len(clear):])
	switch before, ok := o.tags[used]; {
	case !ok:
		o.tags[used] = tag
	case before != tag && before != forgedTag:
		o.failf("nonce", "%v seals two different datagrams with one nonce; the second is %s", n, wire.Dump(b))
	}
}

// checkFresh fails if a processor accepts fresh bits although its version lacks them. An older release could not have
// opened the datagram.
func (o *nonces) checkFresh(r receipt) {
	const withFreshBits = 6
	isOlder := r.to.set.Version != 0 && r.to.set.Version < withFreshBits
	var h wire.Header
	if isOlder && r.verdict == wire.OK && !o.lied && wire.ReadHeader(r.b, &h) == wire.OK && h.Flags&wire.FlagFresh != 0 {
		o.failf("nonce", "%v sends fresh bits to %v, which is too old for them", r.from, r.to)
	}
}

// nonce tells which nonce a member of a configuration has used for a Stream datagram.
type nonce struct {
	config uint64
	sender wire.ProcessorID
	number uint64
}

// counterOf returns the counter with which an Ack, Nack or Hello was sealed.
func counterOf(b []byte) uint64 { return binary.LittleEndian.Uint64(b[len(b)-8:]) }

// sealingMember is a member of one configuration, which counts the Acks and Nacks that it seals.
type sealingMember struct{ config, id uint64 }

// counters are the nonce counters of the sealed Acks and Nacks that a processor has got from one member.
type counters struct {
	newest uint64
	seen   map[uint64]uint64 // bit c%64 of seen[c/64] is set for each counter c
}

// checkReplay fails if a processor takes an Ack or Nack twice, or refuses one as a replay that is new
// to it and not too old.
func (o *nonces) checkReplay(n *node, p *parcel, v wire.Verdict) {
	if !n.set.Seal || p.damaged || p.kind != wire.KindAck && p.kind != wire.KindNack || v != wire.OK && v != wire.Replayed {
		return
	}
	var h wire.Header
	wire.ReadHeader(p.b, &h)
	counter := counterOf(p.b)
	sender := sealingMember{h.Config, uint64(h.Sender)}
	c := o.opened[n.i][sender]
	if c == nil {
		c = &counters{seen: map[uint64]uint64{}}
		o.opened[n.i][sender] = c
	}
	word, bit := counter/64, uint64(1)<<(counter%64)
	again, tooOld := c.seen[word]&bit != 0, counter+seal.WindowNumbers <= c.newest
	if (again || tooOld) != (v == wire.Replayed) && !o.lied {
		o.failf("replay", "%v has taken an %v of %v before: %v, and now says: %v", n, p.kind, p.from, again, v)
	}
	c.seen[word] |= bit
	c.newest = max(c.newest, counter)
}
