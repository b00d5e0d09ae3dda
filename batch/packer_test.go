package batch

import (
	"bytes"
	"errors"
	"testing"

	"stampede/wire"
)

const testCluster = 0x5eed

// receiver validates datagrams and joins messages, like a processor that
// receives them.
type receiver struct {
	t       testing.TB
	check   wire.Validator
	dseq    uint64
	decoder wire.Decoder
	got     []received
	sets    map[uint16][]byte // keys announced so far
	partial []byte            // of the unfinished message
	through uint64            // last message completed
}

type received struct {
	number      uint64
	guarantee   wire.Guarantee
	set, origin uint16
	keys        []byte // nil unless inline
	payload     []byte
	announced   bool // set was announced before, or keys are inline
}

func newReceiver(t testing.TB) *receiver {
	return &receiver{t: t, check: wire.Validator{Cluster: testCluster}, sets: map[uint16][]byte{}}
}

// finish writes the header of a popped datagram and returns a copy of the
// datagram.
func (r *receiver) finish(d *Datagram) []byte {
	r.dseq++
	wire.PutHeader(d.Bytes, &wire.Header{Kind: wire.KindStream, Length: uint16(len(d.Bytes)), Sender: 1,
		Cluster: testCluster, Config: 7, Seq: r.dseq, First: d.First})
	wire.PutChecksumParts(d.AppendParts(nil, 0, len(d.Bytes)))
	return flatten(d)
}

func flatten(d *Datagram) []byte {
	return bytes.Join(d.AppendParts(nil, 0, len(d.Bytes)), nil)
}

// take validates and reads a popped datagram. It returns its bytes as they
// would be sent.
func (r *receiver) take(d *Datagram) []byte {
	r.t.Helper()
	b := r.finish(d)
	var h wire.Header
	if v := r.check.Check(b, &h); v != wire.OK {
		r.t.Fatalf("datagram %d: %v", r.dseq, v)
	}
	var fr wire.Frame
	last, begins := false, false
	frames := wire.NewFrameReader(b[wire.HeaderBytes:], h.First)
	for frames.Next(&fr) {
		switch fr.Type {
		case wire.FrameMessage:
			r.whole(&fr)
		case wire.FrameFragment:
			begins = fr.Offset == 0 && !fr.Last()
			last = r.fragment(&fr) || last
		case wire.FrameGroupSet:
			if fr.Offset == 0 {
				r.sets[fr.Set] = nil
			}
			r.sets[fr.Set] = append(r.sets[fr.Set], fr.Keys()...)
		}
	}
	if d.Messages != h.Messages || d.LastComplete != r.through || d.lastFragment != last || d.firstFragment != begins {
		r.t.Fatalf("datagram %d says messages %d through %d last %v begins %v; read %d, %d, %v, %v",
			r.dseq, d.Messages, d.LastComplete, d.lastFragment, d.firstFragment, h.Messages, r.through, last, begins)
	}
	return b
}

// whole takes a Message frame, which must not have a control message.
func (r *receiver) whole(fr *wire.Frame) {
	if fr.Inline && fr.Set == 0 && fr.Origin == 0 && len(fr.Body) > 0 {
		r.t.Errorf("control message %d is in a Message frame", fr.Number)
	}
	r.message(fr, fr.Number, fr.Body)
}

func (r *receiver) message(fr *wire.Frame, number uint64, whole []byte) {
	m := received{number: number, guarantee: fr.Guarantee, set: fr.Set, origin: fr.Origin, payload: bytes.Clone(whole)}
	if fr.Inline {
		keys, payload, ok := wire.SplitInline(fr.Set, m.payload)
		if !ok {
			r.t.Fatalf("message %d is shorter than its keys", number)
		}
		m.keys, m.payload, m.set = keys, payload, 0
	} else {
		_, m.announced = r.sets[fr.Set]
	}
	r.got = append(r.got, m)
	r.through = number
}

// fragment adds a fragment and reports whether it was the last one.
func (r *receiver) fragment(fr *wire.Frame) bool {
	if int(fr.Offset) != len(r.partial) {
		r.t.Fatalf("message %d: a piece at %d behind %d bytes", fr.Number, fr.Offset, len(r.partial))
	}
	r.partial = append(r.partial, fr.Body...)
	if !fr.Last() {
		return false
	}
	whole := r.partial
	r.partial = nil
	if fr.Codec != wire.CodecNone {
		n, ok := wire.DecodedLen(whole)
		if !ok || n > 1<<24 {
			r.t.Fatalf("message %d: decoded length %d, %v", fr.Number, n, ok)
		}
		plain := make([]byte, n)
		if m, err := r.decoder.Decode(plain, whole, fr.Codec); err != nil || m != n {
			r.t.Fatalf("message %d: decoded %d of %d bytes, %v", fr.Number, m, n, err)
		}
		whole = plain
	}
	if fr.Batch {
		r.batch(fr, whole)
	} else {
		r.message(fr, fr.Number, whole)
	}
	return true
}

func (r *receiver) batch(fr *wire.Frame, run []byte) {
	if v := wire.CheckBatch(run, fr.Guarantee, fr.Set); v != wire.OK {
		r.t.Fatalf("batch %d of %d messages: %v", fr.Number, fr.Set, v)
	}
	var inner wire.Frame
	for frames := wire.NewFrameReader(run, fr.Number); frames.Next(&inner); {
		r.whole(&inner)
	}
}

// drain pops, reads and releases all datagrams, and returns their sizes.
func drain(r *receiver, p *Packer) (lengths []int) {
	for p.Backlog() > 0 {
		d := p.Pop()
		r.take(&d)
		lengths = append(lengths, len(d.Bytes))
		p.Release(&d)
	}
	return lengths
}

func packerWith(c PackerConfig, chunks int) (*Packer, *Arena) {
	a := NewArena(make([]byte, chunks*ChunkBytes))
	return NewPacker(lending(c), a), a
}

// lending returns c with a small MinLendBytes: these tests are about loans, and
// not about which messages are worth lending.
func lending(c PackerConfig) PackerConfig {
	c.MinLendBytes = 1
	return c
}

func text(n int, seed byte) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i)*31 ^ byte(i>>8) ^ seed
	}
	return b
}

func mustAppend(t *testing.T, p *Packer, n int) {
	t.Helper()
	if _, err := p.Append(&Message{Guarantee: wire.Agreed}, [][]byte{text(n, byte(n))}); err != nil {
		t.Fatal(err)
	}
}

func sameInts(a, b []int) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

// The cases list the sizes of messages and of the datagrams that they become. A
// datagram of 1472 bytes has 1400 bytes for frames; one sixteenth of them is
// 87.
func TestPackingRule(t *testing.T) {
	const full, h, m, f = 1472, wire.HeaderBytes, wire.MessageOverhead, wire.FragmentOverhead
	for _, c := range []struct {
		name     string
		messages []int
		want     []int
	}{
		{"one message", []int{64}, []int{h + m + 64}},
		{"empty message", []int{0}, []int{h + m}},
		{"several share", []int{64, 64, 64}, []int{h + 3*(m+64)}},
		{"exactly full", []int{1392}, []int{full}},
		{"exactly full, one more", []int{1392, 10}, []int{full, h + m + 10}},
		{"little room is padded", []int{1305, 200}, []int{full, h + m + 200}},
		{"more room is filled with a piece", []int{1304, 200}, []int{full, h + f + 200 - (88 - f)}},
		{"what fits is not cut", []int{1304, 80}, []int{full}},
		{"a large one is cut", []int{3000}, []int{full, full, h + f + 3000 - 2*(1400-f)}},
		{"and shares its last datagram", []int{3000, 100}, []int{full, full, h + f + 3000 - 2*(1400-f) + m + 100}},
	} {
		p, _ := packerWith(PackerConfig{DatagramBytes: full}, 4)
		for _, n := range c.messages {
			mustAppend(t, p, n)
		}
		r := newReceiver(t)
		if got := drain(r, p); !sameInts(got, c.want) {
			t.Errorf("%s: datagrams of %v bytes, want %v", c.name, got, c.want)
		}
		if len(r.got) != len(c.messages) {
			t.Errorf("%s: %d messages arrived, want %d", c.name, len(r.got), len(c.messages))
		}
	}
}

func TestTrainOfFullDatagramsIsOnePart(t *testing.T) {
	for _, datagram := range []int{1472, 1451, 8972} {
		p, _ := packerWith(PackerConfig{DatagramBytes: datagram}, 4)
		for p.Backlog() <= 2*ChunkBytes/datagram {
			mustAppend(t, p, 700)
		}
		var b SendBatch
		for p.Backlog() > 0 {
			d := p.Pop()
			b.Add(everybody, &d)
		}
		for i := range b.Trains {
			if n := len(b.Iov(&b.Trains[i])); n > 2 || i == 0 && n != 1 {
				t.Errorf("datagrams of %d: train %d of %d is %d parts", datagram, i, b.Trains[i].Count, n)
			}
		}
	}
}

func TestQueueLimitAcceptsAllOrNothing(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 1472, QueueBytes: 10_000}, 4)
	m := &Message{Guarantee: wire.FIFO}
	if _, err := p.Append(m, [][]byte{text(50_000, 1)}); err != nil {
		t.Fatalf("an empty queue refused a message above its limit: %v", err)
	}
	if _, err := p.Append(m, [][]byte{{1}}); !errors.Is(err, ErrFull) {
		t.Fatalf("a queue over its limit: %v", err)
	}
	r := newReceiver(t)
	drain(r, p)
	accepted := 0
	for {
		queued, next, free := p.Queued(), p.nextNumber(), a.Free()
		n, err := p.Append(m, [][]byte{text(600, 2)})
		if err != nil {
			if !errors.Is(err, ErrFull) || p.Queued() != queued || p.nextNumber() != next || a.Free() != free || n != 0 {
				t.Errorf("refused with %v, yet something changed", err)
			}
			break
		}
		accepted++
	}
	if p.Queued() > 10_000 || p.Queued() < 9_000 {
		t.Errorf("%d bytes wait under a limit of 10,000", p.Queued())
	}
	drain(r, p)
	if p.Queued() != 0 || len(r.got) != accepted+1 {
		t.Errorf("%d bytes left, %d messages arrived of %d", p.Queued(), len(r.got), accepted+1)
	}
}

func TestAnnouncementsCountAgainstTheLimits(t *testing.T) {
	keys := make([]wire.Group, 1000)
	p, a := packerWith(PackerConfig{DatagramBytes: 1472, QueueBytes: 10_000}, 4)
	if err := p.Announce(1, keys); err != nil { // as with messages, when nothing waits
		t.Fatal(err)
	}
	if err := p.Announce(2, keys[:1]); err != ErrFull {
		t.Errorf("a queue over its limit: %v", err)
	}
	drain(newReceiver(t), p)
	p.Close()
	if a.Free() != 4 {
		t.Errorf("%d chunks came back of 4", a.Free())
	}
	p, _ = packerWith(PackerConfig{DatagramBytes: 1472}, 1)
	announced := 0
	for p.Announce(uint16(announced), keys) == nil {
		announced++
	}
	if announced != 1 { // 43 keys in a datagram, 44 datagrams in a chunk
		t.Errorf("%d sets of 1000 keys in one chunk", announced)
	}
	r := newReceiver(t)
	drain(r, p)
	if len(r.sets) != 1 || len(r.sets[0]) != 1000*wire.GroupBytes {
		t.Error("the set did not arrive whole")
	}
}

func TestDatagramsAreAlignedAfterShortOnes(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1471}, 2)
	var held []Datagram
	for n := range 30 {
		mustAppend(t, p, n)
		held = append(held, p.Pop())
		if at := cap(held[n].Chunk.Bytes) - cap(held[n].Bytes); at%shortAlign != 0 {
			t.Errorf("datagram %d begins at %d", n, at)
		}
	}
}

func TestArenaLimitAcceptsAllOrNothing(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 1472}, 2)
	each := (1400 - wire.FragmentOverhead) * (ChunkBytes / 1472)
	m := &Message{}
	if _, err := p.Append(m, [][]byte{text(2*each+1, 0)}); !errors.Is(err, ErrTooLarge) || a.Free() != 2 || p.Backlog() != 0 {
		t.Fatalf("one byte more than the arena holds: %v, %d chunks free", err, a.Free())
	}
	if _, err := p.Append(m, [][]byte{text(2*each, 0)}); err != nil {
		t.Fatalf("as much as the arena holds: %v", err)
	}
	if _, err := p.Append(m, [][]byte{{1}}); !errors.Is(err, ErrFull) {
		t.Fatalf("a byte into a full arena: %v", err)
	}
	r := newReceiver(t)
	drain(r, p)
	if len(r.got) != 1 || !bytes.Equal(r.got[0].payload, text(2*each, 0)) {
		t.Error("the message did not arrive as it was")
	}
	p.Close()
	if a.Free() != 2 {
		t.Errorf("%d chunks free at the end, want 2", a.Free())
	}
}

func TestBadMessagesAreRefused(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1472, MaxMessage: 1000}, 2)
	for _, c := range []struct {
		m    Message
		n    int
		want error
	}{
		{Message{}, 1001, ErrTooLarge},
		{Message{Guarantee: 4}, 10, ErrGuarantee},
		{Message{Keys: make([]wire.Group, wire.MaxSetKeys+1)}, 10, ErrKeys},
	} {
		if _, err := p.Append(&c.m, [][]byte{make([]byte, c.n)}); err != c.want {
			t.Errorf("Append: %v, want %v", err, c.want)
		}
		if _, err := p.Lend(&c.m, [][]byte{make([]byte, c.n)}, new(Loan)); err != c.want {
			t.Errorf("Lend: %v, want %v", err, c.want)
		}
	}
	mustAppend(t, p, 10)
	if _, err := p.Append(&Message{}, [][]byte{make([]byte, 1001)}); err != ErrTooLarge {
		t.Errorf("Append with room in the open datagram: %v, want %v", err, ErrTooLarge)
	}
	p.Pop()
	for _, n := range []int{0, wire.MaxSetKeys + 1} {
		if err := p.Announce(1, make([]wire.Group, n)); err != ErrKeys {
			t.Errorf("a set of %d keys: %v", n, err)
		}
	}
	if p.Backlog() != 0 || p.Backlog() > 0 {
		t.Error("something waits though all was refused")
	}
	d := p.Pop()
	if d.Bytes != nil || d.Chunk != nil {
		t.Error("an empty queue gave a datagram")
	}
}

func TestInvalidConfig(t *testing.T) {
	for _, c := range []PackerConfig{
		{DatagramBytes: 0}, {DatagramBytes: 1 << 20}, {DatagramBytes: 1472, MaxMessage: -1},
		{DatagramBytes: 1472, QueueBytes: -1}, {DatagramBytes: 1472, Compress: 9},
	} {
		if c.Check() == nil {
			t.Errorf("%+v passes", c)
		}
		p, _ := packerWith(c, 4)
		mustAppend(t, p, 500)
		r := newReceiver(t)
		drain(r, p)
		if len(r.got) != 1 || r.got[0].number != 1 {
			t.Errorf("%+v: %d messages arrived", c, len(r.got))
		}
	}
	if c := (PackerConfig{DatagramBytes: 1472}); c.Check() != nil {
		t.Error(c.Check())
	}
}

func TestMessagesDoNotAllocate(t *testing.T) {
	payload := text(20_000, 3)
	keys := make([]wire.Group, 3)
	for _, c := range []struct {
		name     string
		compress wire.Codec
		m        Message
		iov      [][]byte
	}{
		{"small", 0, Message{}, [][]byte{payload[:64]}},
		{"two parts", 0, Message{}, [][]byte{payload[:64], payload[64:700]}},
		{"inline keys", 0, Message{Keys: keys}, [][]byte{payload[:64]}},
		{"cut", 0, Message{Keys: keys}, [][]byte{payload[:8000], payload[8000:]}},
		{"s2", wire.CodecS2, Message{}, [][]byte{payload[:700]}},
		{"zstd", wire.CodecZstd, Message{}, [][]byte{payload[:700]}},
	} {
		p, _ := packerWith(PackerConfig{DatagramBytes: 1472, Compress: c.compress}, 16)
		round := func() {
			for range 40 {
				if _, err := p.Append(&c.m, c.iov); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.Announce(1, keys); err != nil {
				t.Fatal(err)
			}
			for p.Backlog() > 0 {
				d := p.Pop()
				p.Release(&d)
			}
		}
		if n := testing.AllocsPerRun(20, round); n != 0 {
			t.Errorf("%s: %v allocations", c.name, n)
		}
	}
}

// The loan of a message with less than MinLendBytes ends at once.
func TestLendCopiesShortMessages(t *testing.T) {
	p := NewPacker(PackerConfig{DatagramBytes: 1472}, NewArena(make([]byte, 64*ChunkBytes)))
	body, loan := make([]byte, DefaultMinLendBytes), new(Loan)
	for n, lent := range map[int]bool{DefaultMinLendBytes - 1: false, DefaultMinLendBytes: true} {
		if _, err := p.Lend(&Message{}, [][]byte{body[:n]}, loan); err != nil || loan.Outstanding() > 0 != lent {
			t.Errorf("%d bytes: %v, %d pieces refer to them", n, err, loan.Outstanding())
		}
	}
}
