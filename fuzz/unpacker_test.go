package fuzz

import (
	"bytes"
	"slices"
	"testing"

	"stampede/batch"
	"stampede/internal/testkit/boundary"
	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// Whatever happens to the datagrams of a Packer, an Unpacker delivers only what they contain, keeps its limit, and
// delivers later messages.
func FuzzUnpackerSequence(f *testing.F) {
	const limit = 34 << 10
	r := same()
	var conversations [][]Packet
	for i := range variants {
		c := wire.Codec(i % wire.NumCodecs)
		conversations = append(conversations, packed(f, c, somePayload(r, datagram, c), somePayload(r, datagram, c), noise(r, 9)))
		f.Add([]byte{byte(i), 1, 2, 3, 4})
	}
	last := noise(r, datagram)
	later := packed(f, wire.CodecNone, last, last)
	unpack := func(t *trial, honest []Packet) {
		liar := liar{trial: t}
		var arrivals []Packet
		for _, p := range honest {
			arrivals = append(arrivals, liar.change(p)...)
		}
		u := batch.Unpacker{MaxMessage: limit}
		l := ledger{overlaps: 2} // an Unpacker takes an overlap for a restart of the sender
		recovered := false
		deliver := func(m wire.Message) {
			hasBatch := slices.ContainsFunc(l.frames, func(f wire.Frame) bool { return f.Batch }) // MaxMessage does not apply within a batch
			if !l.hasMessage(m.Number, m.Body) || !m.Inline && !hasBatch && len(m.Body) > limit {
				t.Fatalf("message %d is too long, or not what its datagrams contain: %d bytes, %.100x", m.Number, len(m.Body), m.Body)
			}
			recovered = bytes.Equal(m.Body, last)
		}
		for _, p := range append(arrivals, later...) {
			l.addStream(p.Bytes)
			if n := boundary.Allocated(func() { u.Unpack(p.Bytes, deliver) }); n > allocationLimit {
				t.Fatalf("%d bytes were allocated", n)
			}
		}
		if !recovered {
			t.Fatalf("the last message is missing")
		}
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		defer reportCoverage()
		if len(input) == 0 {
			return
		}
		honest := conversations[input[0]%variants]
		try(t, "one Packer", chooseChanges(honest, wire.KindStream, input[1:]), func(t *trial) { unpack(t, honest) })
	})
}

// The flag for inline groups, which do not count as part of a message, does not raise the limit of a batch.
func TestUnpackerRefusesLongInlineBatch(t *testing.T) {
	plain := resized(wire.AppendMessage(nil, wire.Unordered, 0, 0, 1), wire.MaxBatchBytes+1)
	coded := new(wire.Encoder).Encode(nil, plain, wire.CodecS2)
	f := wire.Fragment{Batch: true, Inline: true, Codec: wire.CodecS2, Set: 1, Number: 1, Total: uint32(len(coded))}
	b := append(wire.AppendFragment(make([]byte, wire.HeaderBytes), &f, len(coded)), coded...)
	wire.PutHeader(b, &wire.Header{Kind: wire.KindStream, Length: uint16(len(b))})
	if new(batch.Unpacker).Unpack(b, func(wire.Message) { t.Error("a message is delivered") }) == nil {
		t.Error("the batch is accepted")
	}
}

func packed(t testing.TB, c wire.Codec, messages ...[]byte) (all []Packet) {
	p := batch.NewPacker(batch.PackerConfig{DatagramBytes: datagram, Compress: c}, batch.NewArena(make([]byte, 2*arena)))
	for _, m := range messages {
		_, err := p.Append(new(batch.Message), [][]byte{m})
		testenv.Must(t, err)
	}
	for p.Backlog() > 0 {
		d := p.Pop()
		d.PutHeader()
		all = append(all, Packet{Bytes: bytes.Clone(d.Bytes)})
	}
	return all
}
