package batch

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"stampede/wire"
)

// packed returns the datagrams for messages of these sizes. Message n is text(size, n).
func packed(t testing.TB, c PackerConfig, sizes ...int) (datagrams [][]byte) {
	t.Helper()
	p, a := packerWith(c, 64)
	for i, size := range sizes {
		if _, err := p.Append(&Message{}, [][]byte{text(size, byte(i+1))}); err != nil {
			t.Fatal(err)
		}
	}
	var out SendBatch
	err := p.Flush(&out, netip.AddrPort{}, func(b *SendBatch) error {
		for i := range b.Trains {
			for k := range b.Trains[i].Count {
				datagrams = append(datagrams, bytes.Join(b.Datagram(&b.Trains[i], k, nil), nil))
			}
		}
		return nil
	})
	if p.Close(); err != nil || len(out.Trains) > 0 || a.Free() != a.Len() {
		t.Fatalf("Flush left %d trains and %d of %d chunks: %v", len(out.Trains), a.Free(), a.Len(), err)
	}
	return datagrams
}

// unpack returns the numbers of the delivered messages, and the first error.
func unpack(t *testing.T, u *Unpacker, sizes []int, datagrams ...[]byte) (numbers []uint64, first error) {
	t.Helper()
	for _, d := range datagrams {
		err := u.Unpack(d, func(m wire.Message) {
			if numbers = append(numbers, m.Number); !bytes.Equal(m.Body, text(sizes[m.Number-1], byte(m.Number))) {
				t.Fatalf("message %d has changed", m.Number)
			}
		})
		if first == nil {
			first = err
		}
	}
	return numbers, first
}

func TestUnpackerWithLossAndDisorder(t *testing.T) {
	sizes := []int{100, 2000, 100, 700, 0}
	d := packed(t, PackerConfig{DatagramBytes: 1000}, sizes...) // | 1 2 | 2 | 2 3 4 | 4 5 |
	for _, c := range []struct {
		order      []int
		want       []uint64
		incomplete uint64
	}{
		{[]int{0, 1, 2, 3}, []uint64{1, 2, 3, 4, 5}, 0},
		{[]int{1, 2, 3}, []uint64{3, 4, 5}, 1},
		{[]int{0, 2, 3}, []uint64{1, 3, 4, 5}, 1},
		{[]int{0, 1, 3}, []uint64{1, 5}, 2},
		{[]int{0, 1, 1, 2, 3, 3}, []uint64{1, 2, 3, 4, 5, 5}, 0},
		{[]int{1, 0, 1, 2, 3}, []uint64{1, 2, 3, 4, 5}, 1},
	} {
		var u Unpacker
		var arrivals [][]byte
		for _, i := range c.order {
			arrivals = append(arrivals, d[i])
		}
		if got, err := unpack(t, &u, sizes, arrivals...); err != nil || !slices.Equal(got, c.want) || u.Incomplete != c.incomplete {
			t.Errorf("datagrams %v: messages %v, %d incomplete, %v; want %v, %d", c.order, got, u.Incomplete, err, c.want, c.incomplete)
		}
	}
}

func TestWholeMessagesNeedOneDatagram(t *testing.T) {
	const most = 1000 - wire.HeaderBytes - wire.MessageOverhead
	sizes := []int{1, most, 0, most}
	for range 200 {
		sizes = append(sizes, rand.IntN(most+1))
	}
	count := 0
	datagrams := packed(t, PackerConfig{DatagramBytes: 1000, WholeMessages: true}, sizes...)
	for i, d := range datagrams {
		got, err := unpack(t, new(Unpacker), sizes, d)
		if count += len(got); err != nil || len(d) != 1000 && i < len(datagrams)-1 {
			t.Fatalf("datagram %d has %d bytes: %v", i, len(d), err)
		}
	}
	if count != len(sizes) {
		t.Errorf("%d of %d messages were whole: %v", count, len(sizes), sizes)
	}
}

func TestWholeMessagesExcludeCompressionAndQueues(t *testing.T) {
	c := PackerConfig{DatagramBytes: 1000, WholeMessages: true, MaxMessage: 1, QueueBytes: 1}
	if _, err := NewQueue(c, NewArena(make([]byte, QueueMemory(c)))); err == nil {
		t.Error("NewQueue accepts it")
	}
	if c.Compress = wire.CodecS2; c.Check() == nil {
		t.Error("Check accepts it with compression")
	}
}

func TestUnpackerLimitsMessages(t *testing.T) {
	sizes := []int{10, 40_001, 40_000}
	for codec := range wire.Codec(wire.NumCodecs) {
		u := Unpacker{MaxMessage: 40_000}
		got, err := unpack(t, &u, sizes, packed(t, PackerConfig{DatagramBytes: 1000, Compress: codec}, sizes...)...)
		if !errors.Is(err, ErrTooLarge) || !slices.Equal(got, []uint64{1, 3}) || u.Incomplete != 1 {
			t.Errorf("%v: messages %v, %d incomplete, %v", codec, got, u.Incomplete, err)
		}
	}
}

func TestUnpackerRefusesOtherDatagrams(t *testing.T) {
	good := packed(t, PackerConfig{DatagramBytes: 1000}, 100)[0]
	longFrame := bytes.Clone(good)
	longFrame[wire.HeaderBytes+3] = 1
	for i, d := range [][]byte{nil, []byte("hello"), text(500, 1), good[:len(good)-1], longFrame} {
		if got, err := unpack(t, new(Unpacker), nil, d); got != nil || !errors.Is(err, ErrMalformed) {
			t.Errorf("datagram %d: messages %v, %v", i, got, err)
		}
	}
	if got, err := unpack(t, new(Unpacker), nil, make([]byte, RuntBytes)); got != nil || err != nil {
		t.Errorf("a runt: messages %v, %v", got, err)
	}
}

func TestFlushAndUnpackDoNotAllocate(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1000}, 4)
	var u Unpacker
	var out SendBatch
	message, delivered := [][]byte{text(3000, 1)}, 0
	allocs := testing.AllocsPerRun(10, func() {
		p.Append(&Message{}, message)
		p.Flush(&out, peer, func(b *SendBatch) error {
			train := Received{Bytes: b.Iov(&b.Trains[0])[0], SegmentBytes: 1000}
			for d := range train.Datagrams() {
				u.Unpack(d, func(wire.Message) { delivered++ })
			}
			return nil
		})
	})
	if allocs > 0 || delivered != 11 {
		t.Errorf("%v allocations, %d messages", allocs, delivered)
	}
}

func TestReleaseOfNothing(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 1000}, 1)
	d := p.Pop()
	d.PutHeader()
	if p.Release(&d); a.Free() != 1 {
		t.Errorf("%d chunks are free", a.Free())
	}
}

// ErrFull means that a later try can succeed.
func TestArenaWithoutChunks(t *testing.T) {
	for codec := range wire.Codec(wire.NumCodecs) {
		p := NewPacker(PackerConfig{DatagramBytes: 1000, Compress: codec}, NewArena(make([]byte, 4096)))
		for _, size := range []int{0, 10, 100_000} {
			if _, err := p.Append(&Message{}, [][]byte{text(size, 0)}); !errors.Is(err, ErrTooLarge) {
				t.Errorf("%v, %d bytes: %v", codec, size, err)
			}
		}
	}
}

// No datagrams make an Unpacker panic, exceed its limit, or refuse good ones afterwards.
func FuzzUnpacker(f *testing.F) {
	for codec := range wire.Codec(wire.NumCodecs) {
		d := packed(f, PackerConfig{DatagramBytes: 256, Compress: codec}, 10, 300, 300)
		f.Add(d[0], d[len(d)-1])
	}
	sizes := []int{400, 400}
	good := packed(f, PackerConfig{DatagramBytes: 256, FirstNumber: 1}, sizes...)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		u := Unpacker{MaxMessage: 1000}
		for _, d := range [][]byte{first, second} {
			u.Unpack(d, func(wire.Message) {})
		}
		if len(u.joined) > wire.MaxBatchBytes+1<<15 || len(u.decoded) > wire.MaxBatchBytes+1<<15 {
			t.Errorf("it keeps %d and %d bytes", len(u.joined), len(u.decoded))
		}
		last := false
		for _, d := range good {
			u.Unpack(d, func(m wire.Message) { last = m.Number == 2 && bytes.Equal(m.Body, text(400, 2)) })
		}
		if !last {
			t.Error("the second good message is missing")
		}
	})
}
