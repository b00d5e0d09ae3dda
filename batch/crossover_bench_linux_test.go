package batch_test

import (
	"crypto/rand"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"stampede/batch"
	"stampede/internal/protocol/seal"
	"stampede/sock"
	"stampede/wire"
)

// BenchmarkCrossover compares copied with lent messages on their whole way:
// packing, headers, checksums or seals, system calls, and receiving. Both variants
// alternate. The results are in processor time. The sender keeps some
// trains, as it does until they are stable.
//
//	go test ./batch -run - -bench Crossover -benchtime 200x
func BenchmarkCrossover(b *testing.B) {
	for _, p := range []protection{checksum, nothing, sealing} {
		b.Run(string(p), func(b *testing.B) { crossover(b, p) })
	}
}

// protection is what a sender does for each datagram.
type protection string

const (
	checksum protection = "checksum"
	nothing  protection = "nothing"
	sealing  protection = "sealed"
)

func crossover(b *testing.B, p protection) {
	for _, size := range []int{1400, 2900, 8000, 16_000, 32_000, 64_000, 128_000, 256_000, 512_000, 1 << 20, 2 << 20} {
		b.Run(fmt.Sprintf("%dB", size), func(b *testing.B) {
			c := newCrossing(b, size, p)
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			var copied, lent []float64
			for b.Loop() {
				copied, lent = append(copied, c.window(b, false)), append(lent, c.window(b, true))
			}
			b.ReportMetric(undisturbed(copied), "copied-ns/kB")
			b.ReportMetric(undisturbed(lent), "lent-ns/kB")
			b.ReportMetric(undisturbed(lent)/undisturbed(copied), "lent/copied")
		})
	}
}

// undisturbed returns a time that a tenth of all did not exceed. Other programs on the machine
// hardly change it.
func undisturbed(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/10]
}

// crossing is a sender and a receiver on the loopback interface.
type crossing struct {
	size int
	protection
	sealer   *seal.Sealer
	sealed   batch.SendBatch
	from, to *sock.Socket
	packer   *batch.Packer
	memory   []byte // of the application: adjacent messages
	at       int
	iov      [1][]byte
	loans    []*batch.Loan    // not in use
	held     []batch.Datagram // sent, not yet stable
	burst    batch.SendBatch
	parts    [][]byte
	arrivals []batch.Received
}

const (
	crossDatagram = 1472
	crossBytes    = 256 << 10 // that are packed before they are sent, or one message
	heldDatagrams = 1000      // a window
)

func newCrossing(b *testing.B, size int, p protection) *crossing {
	open := func(peers ...netip.AddrPort) *sock.Socket {
		s, err := sock.Open(sock.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0"), Peers: peers, DatagramBytes: crossDatagram + wire.SealBytes})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { s.Close() })
		return s
	}
	c := &crossing{size: size, protection: p, to: open(), memory: make([]byte, max(4<<20, 2*size)), arrivals: make([]batch.Received, 64)}
	c.from = open(c.to.Local())
	for i := range c.memory {
		c.memory[i] = byte(i * 31)
	}
	var err error
	if c.sealer, err = seal.New(1, rand.Reader, seal.Key{1}); err != nil {
		b.Fatal(err)
	}
	c.sealer.Salts = func(uint64) (wire.ConfigID, []wire.Salt) { return wire.ConfigID{}, []wire.Salt{{Member: 1}} }
	c.packer = batch.NewPacker(batch.PackerConfig{DatagramBytes: crossDatagram}, batch.NewArena(make([]byte, 512*batch.ChunkBytes)))
	return c
}

// loan returns a loan that is not in use.
func (c *crossing) loan() *batch.Loan {
	if len(c.loans) == 0 {
		c.loans = c.packer.Ended(c.loans)
	}
	last := len(c.loans) - 1
	if last < 0 {
		return new(batch.Loan)
	}
	l := c.loans[last]
	c.loans = c.loans[:last]
	return l
}

// window sends two windows of datagrams, and returns the processor time per kilobyte of the
// second one in ns. The first one replaces what the other variant has left: its datagrams, and
// its part of the caches.
func (c *crossing) window(b *testing.B, lend bool) float64 {
	c.sendWindow(b, lend)
	began := processorTime()
	n := c.sendWindow(b, lend)
	return float64(processorTime()-began) / (float64(n) / 1000)
}

// sendWindow sends about as many datagrams as are held, and returns the size of their messages.
func (c *crossing) sendWindow(b *testing.B, lend bool) (bytes int) {
	for bytes < heldDatagrams*crossDatagram {
		bytes += c.round(b, lend)
	}
	return bytes
}

// round packs and sends messages until there is enough to send, and returns their size.
func (c *crossing) round(b *testing.B, lend bool) (bytes int) {
	for len(c.held) > heldDatagrams {
		c.packer.Release(&c.held[0])
		c.held = c.held[1:]
	}
	m := &batch.Message{Guarantee: wire.Agreed, Set: 1}
	for ; bytes < crossBytes; bytes += c.size {
		if c.at += c.size; c.at+c.size > len(c.memory) {
			c.at = 0
		}
		c.iov[0] = c.memory[c.at : c.at+c.size]
		var err error
		if lend {
			_, err = c.packer.LendAnyway(m, c.iov[:], c.loan())
		} else {
			_, err = c.packer.Append(m, c.iov[:])
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	c.send(b)
	return bytes
}

// processorTime returns the processor time of this thread in ns.
func processorTime() int64 {
	const clock = 3 // CLOCK_THREAD_CPUTIME_ID
	var t syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}

// send sends everything that was packed.
func (c *crossing) send(b *testing.B) {
	c.burst.Reset()
	c.burst.MaxSegments = c.from.Info().MaxSegments
	sent, datagrams := 0, 0
	for c.packer.Backlog() > 0 {
		d := c.packer.Pop()
		h := wire.Header{Kind: wire.KindStream, Length: uint16(len(d.Bytes)), Sender: 1, Seq: 1}
		wire.PutHeader(d.Bytes, &h)
		if c.protection == checksum {
			c.parts = d.AppendParts(c.parts[:0], 0, len(d.Bytes))
			wire.PutChecksumParts(c.parts)
		}
		c.burst.Add(netip.AddrPort{}, &d)
		c.held = append(c.held, d)
		sent += len(d.Bytes)
		datagrams++
	}
	out := &c.burst
	if c.protection == sealing {
		c.sealed.Reset()
		c.sealed.MaxSegments = c.burst.MaxSegments
		c.sealer.Seal(&c.burst, &c.sealed)
		out, sent = &c.sealed, sent+wire.TagBytes*datagrams
	}
	if err := c.from.Send(out); err != nil {
		b.Fatal(err)
	}
	for deadline := time.Now().Add(time.Second); sent > 0; {
		n, err := c.to.Receive(c.arrivals)
		if err != nil {
			b.Fatal(err)
		}
		for i := range c.arrivals[:n] {
			sent -= len(c.arrivals[i].Bytes)
		}
		if n == 0 && time.Now().After(deadline) {
			b.Fatalf("%d bytes were lost", sent)
		}
	}
}
