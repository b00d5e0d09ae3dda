package sim

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net/netip"

	"stampede/batch"
	"stampede/internal/protocol/seal"
	"stampede/wire"
)

// newSealer returns what seals the datagrams of a new life, nil if they are in the clear.
func (w *world) newSealer(n *node, random io.Reader) *seal.Sealer {
	if !n.set.Seal {
		return nil
	}
	s, err := seal.New(cluster, random, seal.Key{byte(w.script.Seed)})
	if err != nil {
		w.failf("seal", "%v", err)
	}
	s.Clock = func() int64 { return w.Now }
	return s
}

// secrets returns the random numbers of a life that others cannot know.
func (w *world) secrets(n *node) *rand.ChaCha8 {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], w.script.Seed)
	binary.LittleEndian.PutUint64(seed[8:], uint64(n.id)<<32|uint64(n.life))
	return rand.NewChaCha8(seed)
}

// open returns a datagram that a processor has sent as it was before it was sealed.
func (w *world) open(n *node, b []byte) ([]byte, wire.Verdict) {
	if n.opener == nil {
		return b, wire.OK
	}
	clear, v := n.opener.Open(w.copy([][]byte{b}))
	if v == wire.OK {
		wire.PutChecksum(clear)
	}
	return clear, v
}

// sealForgery seals the datagram b in the name of the processor as, for somebody who has the cluster
// key. It returns nil if b is of no configuration that is in use.
func (w *world) sealForgery(liar, as *node, b []byte) []byte {
	sealed := w.sealAs(liar, as, b)
	if sealed != nil {
		w.nonces.noteForged(sealed, b)
		w.excusePiece(liar, b)
	}
	return sealed
}

// forgeWithoutKey returns what somebody without the cluster key can send in place of the datagram b: b
// in the clear, or a sealed datagram with some changed bits.
func (w *world) forgeWithoutKey(liar, as *node, b []byte) []byte {
	if w.rng.IntN(2) == 0 {
		return b
	}
	sealed := w.sealAs(liar, as, b)
	if sealed == nil {
		return nil
	}
	return w.damage(parcel{b: sealed}).b
}

// sealAs seals the datagram b like the processor as. A liar knows what this takes: the salts, which
// members tell each other, and the newest counter, which is on the wire.
func (w *world) sealAs(liar, as *node, b []byte) []byte {
	member := liar
	if liar == w.outsider {
		member = as
	}
	if !member.up {
		return nil
	}
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], w.rng.Uint64())
	s := w.newSealer(as, rand.NewChaCha8(seed))
	s.Salts = member.core.Salts
	// The next counters of as are free, and so are those far ahead.
	s.Skip(w.nonces.lastCounter[as.i] + []uint64{0, 0, 1000, 1 << 20}[w.rng.IntN(4)])
	var in, out batch.SendBatch
	in.Add(netip.AddrPort{}, &batch.Datagram{Bytes: b})
	s.Seal(&in, &out)
	if len(out.Trains) == 0 {
		return nil
	}
	return out.Datagram(&out.Trains[0], 0, nil)[0]
}

// excusePiece notes the nonce of the datagram inside a forged Piece. A member that believes the
// Piece repeats this datagram, so it seals it under the nonce of the true one.
func (w *world) excusePiece(liar *node, b []byte) {
	var h wire.Header
	var p wire.Piece
	wire.ReadHeader(b, &h)
	if h.Kind != wire.KindPiece || p.Parse(b[wire.HeaderBytes:]) != wire.OK || len(p.Bytes) != int(p.Total) {
		return
	}
	for _, n := range w.nodes {
		if n.id == p.Stream {
			w.sealForgery(liar, n, p.Bytes)
		}
	}
}
