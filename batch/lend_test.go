package batch

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
	"weak"

	"stampede/wire"
)

func mustLend(t *testing.T, p *Packer, loan *Loan, iov ...[]byte) {
	t.Helper()
	if _, err := p.Lend(&Message{Guarantee: wire.Safe}, iov, loan); err != nil {
		t.Fatal(err)
	}
}

func TestLentBytesAreNotCopied(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1472}, 4)
	body := text(5000, 1)
	loan := &Loan{Handle: 9}
	mustLend(t, p, loan, body)
	if loan.Number != 1 || loan.Handle != 9 || loan.Outstanding() != 4 {
		t.Fatalf("loan %+v, want 4 pieces of message 1", loan)
	}
	r := newReceiver(t)
	at := 0
	for p.Backlog() > 0 {
		d := p.Pop()
		if len(d.Pieces) != 1 || &d.Pieces[0].Bytes[0] != &body[at] {
			t.Fatalf("the body at %d is not referred to", at)
		}
		at += len(d.Pieces[0].Bytes)
		r.take(&d)
	}
	if len(r.got) != 1 || !bytes.Equal(r.got[0].payload, body) || r.got[0].guarantee != wire.Safe {
		t.Error("the message did not arrive as it was")
	}
}

// A lent megabyte needs memory only for the heads of its datagrams.
func TestLentMessagesNeedLittleMemory(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 1472, MaxMessage: 1 << 20, QueueBytes: 4 << 20}, 20)
	free := a.Free()
	body := text(1<<20, 1)
	mustLend(t, p, new(Loan), body)
	if used := free - a.Free(); used > 2 {
		t.Errorf("%d chunks, want 2; a copied one needs 17", used)
	}
	r := newReceiver(t)
	drain(r, p)
	if len(r.got) != 1 || !bytes.Equal(r.got[0].payload, body) {
		t.Error("the message did not arrive as it was")
	}
}

func TestLoanEndsWithItsLastDatagram(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 1472}, 4)
	loan := new(Loan)
	mustLend(t, p, loan, text(5000, 1))
	var out []Datagram
	for p.Backlog() > 0 {
		out = append(out, p.Pop())
	}
	for i := len(out) - 1; i >= 0; i-- { // any order
		p.Release(&out[i])
		if got := p.Ended(nil); i == 0 != (len(got) == 1 && got[0] == loan) || i > 0 && len(got) > 0 {
			t.Errorf("releasing datagram %d ended %v", i, got)
		}
		if out[i].Pieces != nil || out[i].Chunk != nil {
			t.Error("a released datagram still refers to memory")
		}
	}
	p.Close()
	if a.Free() != a.Len() {
		t.Error("memory did not come back")
	}
}

// Lent messages fill datagrams like copied ones.
func TestLentMessagesShareDatagrams(t *testing.T) {
	sizes := []int{100, 1000, 50, 1500, 700, 3000, 5, 600}
	lengths := map[bool][]int{}
	for _, lend := range []bool{false, true} {
		p, _ := packerWith(PackerConfig{DatagramBytes: 1472}, 4)
		for i, n := range sizes {
			if lend && n >= 600 {
				mustLend(t, p, new(Loan), text(n, byte(i)))
			} else {
				mustAppend(t, p, n)
			}
		}
		r := newReceiver(t)
		lengths[lend] = drain(r, p)
		for i, g := range r.got {
			if g.number != uint64(i+1) || len(g.payload) != sizes[i] {
				t.Errorf("message %d has number %d and %d bytes", i+1, g.number, len(g.payload))
			}
		}
	}
	if !sameInts(lengths[true], lengths[false]) {
		t.Errorf("datagrams of %v bytes, copied of %v", lengths[true], lengths[false])
	}
}

func TestLendCopiesIfLendingSavesNothing(t *testing.T) {
	many := make([][]byte, 100)
	for i := range many {
		many[i] = text(100, byte(i))
	}
	for _, c := range []struct {
		name   string
		config PackerConfig
		iov    [][]byte
	}{
		{"small", PackerConfig{DatagramBytes: 1472}, [][]byte{text(minPieceBytes-1, 1)}},
		{"many parts", PackerConfig{DatagramBytes: 1472}, many},
		{"compressed", PackerConfig{DatagramBytes: 1472, Compress: wire.CodecS2}, [][]byte{text(5000, 1)}},
	} {
		p, _ := packerWith(c.config, 8)
		loan := &Loan{Number: 77}
		mustLend(t, p, loan, c.iov...)
		if loan.Outstanding() != 0 || loan.Number != 1 {
			t.Errorf("%s: loan %+v, want nothing lent of message 1", c.name, loan)
		}
		for p.Backlog() > 0 {
			d := p.Pop()
			if p.Release(&d); d.Pieces != nil || len(p.Ended(nil)) > 0 {
				t.Errorf("%s: a datagram is lent", c.name)
			}
		}
	}
}

// A datagram refers to few pieces, whatever the sizes of the parts are. The rest is
// copied.
func TestLentPartsOfAllSizes(t *testing.T) {
	for _, datagram := range []int{1472, wire.MaxDatagramBytes} {
		p, _ := packerWith(PackerConfig{DatagramBytes: datagram}, 8)
		var iov [][]byte
		for i := range 300 {
			iov = append(iov, text(i%3, byte(i)), text(minPieceBytes, byte(i)))
		}
		iov = append(iov, text(50_000, 5), nil, text(1, 7), nil)
		mustLend(t, p, new(Loan), iov...)
		r := newReceiver(t)
		most := 0
		for p.Backlog() > 0 {
			d := p.Pop()
			most = max(most, len(d.Pieces))
			r.take(&d)
		}
		if most == 0 || most > maxLentPieces {
			t.Errorf("up to %d pieces in a datagram", most)
		}
		if len(r.got) != 1 || !bytes.Equal(r.got[0].payload, bytes.Join(iov, nil)) {
			t.Error("the message did not arrive as it was")
		}
	}
}

func TestLentKeysTravelInTheHeads(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1472}, 4)
	keys := make([]wire.Group, 100) // more than two datagrams of them
	for i := range keys {
		keys[i][0] = byte(i)
	}
	body := text(3000, 1)
	for _, n := range []int{1, 100} {
		r := newReceiver(t)
		first := p.nextNumber()
		if _, err := p.Lend(&Message{Keys: keys[:n]}, [][]byte{body[:1200]}, new(Loan)); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Lend(&Message{Keys: keys[:n]}, [][]byte{body}, new(Loan)); err != nil {
			t.Fatal(err)
		}
		r.through = first - 1
		drain(r, p)
		if len(r.got) != 2 || len(r.got[0].keys) != n*wire.GroupBytes || !bytes.Equal(r.got[1].payload, body) ||
			!bytes.Equal(r.got[0].payload, body[:1200]) {
			t.Errorf("%d keys: messages did not arrive as they were", n)
		}
	}
}

func TestLendAcceptsAllOrNothing(t *testing.T) {
	p, a := packerWith(PackerConfig{DatagramBytes: 256}, 2)
	loan := new(Loan)
	body := text(1<<20, 1)
	mustAppend(t, p, 10)
	queued, backlog, free := p.Queued(), p.Backlog(), a.Free()
	if _, err := p.Lend(&Message{}, [][]byte{body}, loan); !errors.Is(err, ErrTooLarge) {
		t.Fatalf("more than the arena has room for: %v", err)
	}
	if loan.Outstanding() != 0 || p.Queued() != queued || p.Backlog() != backlog || a.Free() != free || p.nextNumber() != 2 {
		t.Error("refused, yet something changed")
	}
	r := newReceiver(t)
	drain(r, p)
	mustLend(t, p, loan, body[:50_000])
	drain(r, p)
	if len(r.got) != 2 || !bytes.Equal(r.got[1].payload, body[:50_000]) || loan.Outstanding() != 0 {
		t.Error("the message did not arrive as it was")
	}
}

func TestReleaseForgetsLentMemory(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1472}, 1)
	lent := func() weak.Pointer[byte] {
		body := text(5000, 1)
		mustLend(t, p, new(Loan), body)
		drain(newReceiver(t), p)
		p.Ended(nil)
		return weak.Make(&body[0])
	}()
	runtime.GC()
	if lent.Value() != nil {
		t.Error("lent memory is still referred to")
	}
	runtime.KeepAlive(p)
}

func TestLendingDoesNotAllocate(t *testing.T) {
	p, _ := packerWith(PackerConfig{DatagramBytes: 1472}, 4)
	iov := [][]byte{text(5000, 1), text(5000, 2)}
	loans := make([]Loan, 20)
	m := &Message{}
	round := func() {
		for i := range loans {
			if _, err := p.Lend(m, iov, &loans[i]); err != nil {
				t.Fatal(err)
			}
		}
		for p.Backlog() > 0 {
			d := p.Pop()
			p.Release(&d)
		}
	}
	if n := testing.AllocsPerRun(20, round); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
