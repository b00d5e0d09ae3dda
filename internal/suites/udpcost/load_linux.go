package udpcost

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// A header has the number of its datagram, from 0, and the number of all datagrams, or 0
// while the sender does not know it.
const (
	headerBytes = 16
	minBytes    = 64
	// MaxBytes is the size of the largest datagram.
	MaxBytes = 1200
)

// Sizes selects the sizes of the datagrams.
type Sizes string

const (
	Equal  Sizes = "equal"  // all datagrams have MaxBytes
	Mixed  Sizes = "mixed"  // datagrams have random sizes from 64 to MaxBytes, so that GSO can batch only a few neighbours
	Rising Sizes = "rising" // each datagram is longer than the previous one, so that GSO cannot batch them
)

// AllSizes lists the values of Sizes.
var AllSizes = []Sizes{Equal, Mixed, Rising}

// Datagram is a datagram to be sent.
type Datagram struct{ Header, Payload []byte }

// Len returns the size of d in bytes.
func (d *Datagram) Len() int { return len(d.Header) + len(d.Payload) }

// load has the payloads, which repeat. It is the same in all processes.
type load [1024][]byte

func newLoad(sizes Sizes) *load {
	random := rand.NewChaCha8([32]byte{})
	l := new(load)
	text := make([]byte, len(l)+MaxBytes)
	random.Read(text)
	for i := range l {
		n := MaxBytes
		switch sizes {
		case Mixed:
			n = minBytes + int(random.Uint64()%(MaxBytes-minBytes+1))
		case Rising:
			n = minBytes + i*(MaxBytes-minBytes)/(len(l)-1)
		}
		l[i] = text[i:][: n-headerBytes : n-headerBytes]
	}
	return l
}

func (l *load) payload(number uint64) []byte { return l[number%uint64(len(l))] }

// fill makes burst the datagrams from the number first on. Their headers have memory.
func (l *load) fill(burst []Datagram, first, total uint64) {
	for i := range burst {
		d, number := &burst[i], first+uint64(i)
		binary.LittleEndian.PutUint64(d.Header, number)
		binary.LittleEndian.PutUint64(d.Header[8:], total)
		d.Payload = l.payload(number)
	}
}

// checker checks that each datagram arrives once, and as it was sent.
type checker struct {
	load       *load
	seen       []uint64 // bitmap of the datagrams that have arrived, indexed by sequence number
	got, total uint64
	err        error
}

// maxDatagrams limits a run, and so the memory of a checker.
const maxDatagrams = 1 << 27

func newChecker(sizes Sizes) *checker {
	return &checker{load: newLoad(sizes), seen: make([]uint64, maxDatagrams/64)}
}

// done reports whether all datagrams have arrived.
func (c *checker) done() bool { return c.total > 0 && c.got >= c.total }

// check compares both ends of every payload, and all of every 61st. More would hide a
// part of the difference between the ways.
func (c *checker) check(d []byte) {
	if c.err != nil {
		return
	}
	if len(d) < minBytes {
		c.err = fmt.Errorf("a datagram has only %d bytes", len(d))
		return
	}
	number := binary.LittleEndian.Uint64(d)
	have, want := d[headerBytes:], c.load.payload(number)
	switch last := len(want) - 1; {
	case number >= maxDatagrams || len(have) != len(want) || have[0] != want[0] || have[last] != want[last],
		number%61 == 0 && !bytes.Equal(have, want):
		c.err = fmt.Errorf("datagram %d is not as it was sent", number)
	case c.seen[number/64]&(1<<(number%64)) != 0:
		c.err = fmt.Errorf("datagram %d arrived twice", number)
	default:
		c.seen[number/64] |= 1 << (number % 64)
		c.got++
		c.total = max(c.total, binary.LittleEndian.Uint64(d[8:]))
	}
}
