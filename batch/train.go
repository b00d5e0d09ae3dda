package batch

import (
	"bytes"
	"iter"
	"net/netip"
)

// Limits of a GSO batch, which one sendmsg with UDP_SEGMENT sends (udp(7)).
const (
	MaxSegments   = 64             // most datagrams in one GSO send (the kernel's UDP_MAX_SEGMENTS)
	SafeSegments  = 63             // most datagrams in a GSO send that Linux before 5.16 accepts too: it also counts the headers
	MaxTrainBytes = 65535 - 40 - 8 // most payload bytes in one GSO send: the largest IP packet without its IPv6 and UDP headers
	MaxParts      = 1024           // most slices of memory (iovecs) that one sendmsg can send (UIO_MAXIOV)
)

// Train is a GSO batch: a run of datagrams that one call can send. All have the same size,
// but the last may be shorter.
type Train struct {
	To           netip.AddrPort // destination of the datagrams; the zero AddrPort means the socket's multicast group, or all its peers
	SegmentBytes int            // size in bytes of each datagram of the GSO batch but the last, which may be shorter
	Count        int            // number of datagrams in the GSO batch, at least 1
	Bytes        int            // total size of all datagrams in the GSO batch
	Link         uint8          // index of the link on which the datagrams are sent; Add and AddParts choose link 0

	alone      bool // whether no further datagram may join the train; see AddAlone and Copy
	first, end int  // bounds of the slices that hold the train's datagrams: SendBatch.iov[first:end]
}

// RuntBytes is the size of a runt: a datagram of zeros that ends a GSO batch whose datagrams have equal
// size, because some kernels damage such batches. The smallest Ethernet frame has room for 18 bytes;
// some NICs fail if the last datagram of a GSO batch is shorter.
const RuntBytes = 64

// IsRunt reports whether the datagram b is a runt, which receivers must ignore.
func IsRunt(b []byte) bool {
	return 0 < len(b) && len(b) <= RuntBytes && bytes.Count(b, []byte{0}) == len(b)
}

// SendBatch collects datagrams for one call of sock.Socket.Send and groups them
// into GSO batches. The zero value is ready to use; sock.Socket.NewBatch returns one
// with the limits of a socket, so that the socket need not divide its GSO batches.
//
// A SendBatch copies nothing and retains no chunks. The memory of its datagrams
// must not change until Send has returned. Send does not empty the batch: call
// Reset. A SendBatch is not safe for concurrent use.
type SendBatch struct {
	Trains      []Train // the datagrams to send, grouped into GSO batches, in the order in which they were added
	MaxSegments int     // most datagrams in one GSO batch; 0 = the constant MaxSegments, 1 = each datagram goes alone
	MaxBytes    int     // most bytes in one GSO batch; 0 = MaxTrainBytes

	// NoLoopback states that no other socket on the sender's host needs the multicast datagrams
	// of this batch, so the kernel need not copy them. Reset does not change it.
	NoLoopback bool
	// PreferUDP makes a socket of the kind Raw or Ring send this batch as a Native one does, unless a firewall of
	// its host refuses that. Not every device carries what a packet socket sends. Reset does not change it.
	PreferUDP bool
	// NoWait makes a socket drop what the kernel has no room for, instead of waiting. A Portable socket ignores it.
	// Reset clears it.
	NoWait bool

	iov   [][]byte
	parts [][]byte // scratch memory for the slices of the datagram that is being added
	err   error
}

// Err returns the error of the first datagram that Add has refused since the last
// Reset, or nil. It wraps ErrPieces. sock.Socket.Send returns it and sends nothing.
func (b *SendBatch) Err() error { return b.err }

// Reset empties the batch. It keeps the batch's own memory for the next use.
func (b *SendBatch) Reset() {
	clear(b.iov)
	clear(b.parts)
	b.iov = b.iov[:0]
	b.Trains = b.Trains[:0]
	b.err = nil
	b.NoWait = false
}

// Iov returns the memory of a GSO batch in order. Adjacent datagrams are merged, so
// a GSO batch of full datagrams in one chunk is a single slice. The result is valid
// until the next Add or Reset.
func (b *SendBatch) Iov(t *Train) [][]byte { return b.iov[t.first:t.end] }

// AddParts appends one datagram that consists of parts, one after the other, for
// example a header and a payload. It goes to the address to, or to the socket's
// group or peers if to is the zero AddrPort.
//
// The parts are not copied: the kernel reads them during sock.Socket.Send. So each
// datagram of a batch needs its own memory for what differs, and may share the
// rest. When Send has returned, the memory is free again.
//
//	var headers [256][8]byte
//	for i := range headers {
//		binary.BigEndian.PutUint64(headers[i][:], uint64(i))
//		out.AddParts(to, headers[i][:], payload)
//	}
//	err := s.Send(out) // headers and payload may change afterwards
//	out.Reset()
//
// The datagram joins a GSO batch as Add describes.
func (b *SendBatch) AddParts(to netip.AddrPort, parts ...[]byte) {
	n := 0
	for _, part := range parts {
		n += len(part)
	}
	t := b.lastTrain()
	if t == nil || !b.extends(t, to, n, len(parts)) {
		t = b.newTrain(to, n)
	}
	for _, part := range parts {
		b.addPart(t, part)
	}
	t.Count, t.Bytes, t.end = t.Count+1, t.Bytes+n, len(b.iov)
}

// Add appends d, to be sent to the address to, or to the socket's group or peers if
// to is the zero AddrPort. It is for datagrams from a Packer; AddParts sends plain
// slices. If d.Pieces are wrong, Add leaves d out, and Err returns the reason.
//
// The datagram joins the last GSO batch if the address is the same, if it is not longer
// than the datagrams there, and if the limits allow it. A shorter datagram ends
// its GSO batch.
func (b *SendBatch) Add(to netip.AddrPort, d *Datagram) {
	if d.Pieces != nil {
		b.addPieces(to, d)
		return
	}
	n, t := len(d.Bytes), b.lastTrain()
	if t == nil || !b.extends(t, to, n, 1) {
		t = b.newTrain(to, n)
	}
	b.addPart(t, d.Bytes)
	t.Count, t.Bytes, t.end = t.Count+1, t.Bytes+n, len(b.iov)
}

func (b *SendBatch) addPieces(to netip.AddrPort, d *Datagram) {
	if err := d.checkPieces(); err != nil {
		if b.err == nil {
			b.err = err
		}
		return
	}
	b.parts = d.AppendParts(b.parts[:0], 0, len(d.Bytes))
	b.AddParts(to, b.parts...)
}

// lastTrain returns the last train, or nil if there is none.
func (b *SendBatch) lastTrain() *Train {
	if len(b.Trains) == 0 {
		return nil
	}
	return &b.Trains[len(b.Trains)-1]
}

// newTrain appends an empty train for datagrams of n bytes.
func (b *SendBatch) newTrain(to netip.AddrPort, n int) *Train {
	b.Trains = append(b.Trains, Train{To: to, SegmentBytes: n, first: len(b.iov), end: len(b.iov)})
	return &b.Trains[len(b.Trains)-1]
}

// AddAlone is Add for a datagram that must not be part of a GSO batch: some devices lose those.
func (b *SendBatch) AddAlone(to netip.AddrPort, d *Datagram) {
	segments, trains := b.MaxSegments, len(b.Trains)
	b.MaxSegments = 1
	b.Add(to, d)
	b.MaxSegments = segments
	if len(b.Trains) > trains {
		b.Trains[trains].alone = true
	}
}

// Copy adds a copy of each GSO batch that goes to all processors, for each of the addresses.
func (b *SendBatch) Copy(to []netip.AddrPort) {
	if len(to) == 0 {
		return
	}
	for _, t := range b.Trains {
		if t.To.IsValid() {
			continue
		}
		t.alone = true // A copy shares its slices with the original, so it cannot grow.
		for _, t.To = range to {
			b.Trains = append(b.Trains, t)
		}
	}
}

// extends reports whether a datagram of n bytes, in the given number of parts, fits into t.
func (b *SendBatch) extends(t *Train, to netip.AddrPort, n, parts int) bool {
	segments, bytes := b.MaxSegments, b.MaxBytes
	if segments <= 0 {
		segments = MaxSegments
	}
	if bytes <= 0 {
		bytes = MaxTrainBytes
	}
	return n <= t.SegmentBytes && n > 0 && t.To == to && t.Link == 0 && !t.alone &&
		t.Bytes == t.Count*t.SegmentBytes && // no short datagram has ended the train
		t.Count < segments && t.Bytes+n <= bytes &&
		t.end-t.first+parts <= MaxParts
}

// addPart adds part to the memory of t. If it directly follows the last part,
// that part grows instead. The test for this stays within the capacity of the
// last part, so two allocations that happen to be adjacent are never merged.
func (b *SendBatch) addPart(t *Train, part []byte) {
	if len(part) == 0 {
		return
	}
	if len(b.iov) > t.first {
		last := &b.iov[len(b.iov)-1]
		n := len(*last)
		if cap(*last)-n >= len(part) && &(*last)[: n+1 : n+1][n] == &part[0] {
			*last = (*last)[:n+len(part)]
			return
		}
	}
	b.iov = append(b.iov, part)
}

// Datagram appends the memory of datagram i of t to dst, 0 <= i < t.Count. It
// serves senders that cannot send GSO batches, and tests that lose single datagrams.
func (b *SendBatch) Datagram(t *Train, i int, dst [][]byte) [][]byte {
	from := i * t.SegmentBytes
	n := min(t.SegmentBytes, t.Bytes-from)
	for _, part := range b.Iov(t) {
		if n <= 0 {
			break
		}
		if from >= len(part) {
			from -= len(part)
			continue
		}
		part = part[from:min(len(part), from+n)]
		dst = append(dst, part)
		from, n = 0, n-len(part)
	}
	return dst
}

// Cutter cuts a GSO batch into its datagrams, one after the other. For long ones it is
// faster than SendBatch.Datagram.
type Cutter struct {
	parts   [][]byte // slices of the train that are not yet completely cut into datagrams
	at      int      // bytes at the start of parts[0] that were already returned as datagrams
	left    int      // bytes of the train that were not yet returned as datagrams
	segment int
}

// Cutter returns a cutter for t.
func (b *SendBatch) Cutter(t *Train) Cutter {
	return Cutter{parts: b.Iov(t), left: t.Bytes, segment: t.SegmentBytes}
}

// Next appends the memory of the next datagram to dst. It appends nothing if there is
// none.
func (c *Cutter) Next(dst [][]byte) [][]byte {
	n := min(c.segment, c.left)
	c.left -= n
	for n > 0 {
		part := c.parts[0][c.at:]
		if len(part) > n {
			part = part[:n]
			c.at += n
		} else {
			c.parts, c.at = c.parts[1:], 0
		}
		dst, n = append(dst, part), n-len(part)
	}
	return dst
}

// Cast tells to whom a packet was sent.
type Cast uint8

// The values of a Cast.
const (
	UnknownCast Cast = iota
	Unicast          // the packet was addressed to this socket only
	Multicast        // the packet was addressed to the multicast group
)

// Received is one received packet: a datagram, or a GSO batch of datagrams that the
// kernel has merged (UDP_GRO). Datagrams splits it.
type Received struct {
	Bytes        []byte         // payload of the received packet: one datagram, or several that GRO has merged, back to back
	SegmentBytes int            // size of each merged datagram in Bytes but the last; 0 = Bytes is one datagram
	From         netip.AddrPort // source address of the received packet; it can be forged
	Chunk        *Chunk         // reference-counted buffer that holds Bytes: retain it to keep Bytes; if nil, copy Bytes instead
	Cast         Cast           // how the received packet was addressed: Unicast, Multicast or UnknownCast
	Link         uint8          // index of the link on which the packet arrived, from 0
	Time         int64          // when the packet arrived at the host, in ns since 1970; 0 = unknown
}

// Datagrams returns the datagrams of r in order. They are slices of r.Bytes.
func (r *Received) Datagrams() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for d, rest := r.Next(r.Bytes); yield(d) && len(rest) > 0; {
			d, rest = r.Next(rest)
		}
	}
}

// Next splits the first datagram off rest, which is r.Bytes or what the last call
// has left of it. Datagrams is easier to use.
func (r *Received) Next(rest []byte) (d, more []byte) {
	if r.SegmentBytes <= 0 || r.SegmentBytes >= len(rest) {
		return rest, nil
	}
	return rest[:r.SegmentBytes:r.SegmentBytes], rest[r.SegmentBytes:]
}
