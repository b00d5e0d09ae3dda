package batch

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// packed returns the datagrams for messages of these sizes. Message n is text(size, n).
func packed(t testing.TB, c PackerConfig, sizes ...int) (datagrams [][]byte) {
	t.Helper()
	var messages [][]byte
	for i, size := range sizes {
		messages = append(messages, text(size, byte(i+1)))
	}
	return packedMessages(t, c, messages...)
}

// packedMessages returns the datagrams of a new Packer for these messages. It lends those that c.MinLendBytes allows.
func packedMessages(t testing.TB, c PackerConfig, messages ...[]byte) (datagrams [][]byte) {
	t.Helper()
	p, a := packerWith(c, 64)
	for _, m := range messages {
		if _, err := p.Lend(&Message{}, [][]byte{m}, new(Loan)); err != nil {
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

// TestUnpackerAfterRestart: two lives of a sender send different messages with the same numbers and sizes. Whatever is lost,
// repeated or reordered, only messages that were sent are delivered. If the second life loses nothing, all of its messages are.
func TestUnpackerAfterRestart(t *testing.T) {
	testenv.OnRequest(t)
	for seed := range testenv.Seeds(100, 600) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := PackerConfig{DatagramBytes: 1000, Compress: wire.Codec(r.IntN(wire.NumCodecs)), MinLendBytes: r.IntN(2)}
		sizes := []int{1500 + r.IntN(4000), r.IntN(3000)}[:1+r.IntN(2)]
		var sent [2][][]byte
		for _, size := range sizes {
			m := make([]byte, size)
			for i := range size * 3 / 4 { // the rest can be compressed
				m[i] = byte(r.Uint32())
			}
			other := bytes.Clone(m)
			for range min(size, 3) {
				other[r.IntN(max(size*3/4, 1))] ^= 1
			}
			sent[0], sent[1] = append(sent[0], m), append(sent[1], other)
		}
		old, restarted := packedMessages(t, c, sent[0]...), packedMessages(t, c, sent[1]...)
		deliver := func(arrivals [][]byte) (ofRestarted map[uint64]bool) {
			var u Unpacker
			ofRestarted = map[uint64]bool{}
			for _, d := range arrivals {
				err := u.Unpack(d, func(m wire.Message) {
					if bytes.Equal(m.Body, sent[1][m.Number-1]) {
						ofRestarted[m.Number] = true
					} else if !bytes.Equal(m.Body, sent[0][m.Number-1]) {
						t.Fatalf("seed %d: nobody has sent this message %d", seed, m.Number)
					}
				})
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
			return ofRestarted
		}
		for cut := range old {
			if got := deliver(slices.Concat(old[:cut], restarted)); len(got) != len(sizes) {
				t.Fatalf("seed %d: after %d old datagrams, messages %v of %d are delivered", seed, cut, got, len(sizes))
			}
			for lost := range restarted {
				deliver(slices.Concat(old[:cut], restarted[lost:]))
			}
		}
		var mixed [][]byte
		for at := 0; len(mixed) < 200; at = max(at+[]int{1, 1, 1, 0, -1}[r.IntN(5)], 0) {
			life := [][][]byte{old, restarted}[r.IntN(2)]
			mixed = append(mixed, life[at%len(life)])
		}
		deliver(mixed)
	}
}

func TestUnpackerRefusesFragmentsWithoutChecksums(t *testing.T) {
	var u Unpacker
	for i, d := range packed(t, PackerConfig{DatagramBytes: 1000}, 5000) {
		var h wire.Header
		wire.ReadHeader(d, &h)
		h.Stable = 0
		wire.PutHeader(d, &h)
		err := u.Unpack(d, func(wire.Message) { t.Error("the message is delivered") })
		if i > 0 && (!errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), "0.18.0")) { // the first continues nothing
			t.Errorf("datagram %d: %v", i, err)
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

func TestDumpTellsSoundDatagramsFromDamagedOnes(t *testing.T) {
	for codec := range wire.Codec(wire.NumCodecs) {
		for _, d := range packed(t, PackerConfig{DatagramBytes: 256, Compress: codec}, 0, 10, 10, 300, 5000, 1) {
			badFrame := bytes.Clone(d)
			badFrame[wire.HeaderBytes] = 0xff
			withSender := bytes.Clone(d)
			wire.PutHeader(withSender, &wire.Header{Kind: wire.KindStream, Length: uint16(len(d)), Sender: 1})
			for want, b := range map[string][]byte{
				"packed stream":             d,
				"bad_length: packed stream": d[:len(d)-1],
				"bad_frame: packed stream":  badFrame,
				"bad_checksum: stream":      withSender,
			} {
				if got := wire.Dump(b); !strings.HasPrefix(got, want) {
					t.Errorf("%v: the dump is %q, want %q at its beginning", codec, got, want)
				}
			}
			if v := (&wire.Validator{SkipChecksum: true}); v.Check(d, new(wire.Header)) == wire.OK {
				t.Errorf("%v: a processor would accept a datagram without a sender", codec)
			}
		}
	}
}
