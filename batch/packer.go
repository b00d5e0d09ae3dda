package batch

import (
	"errors"
	"fmt"
	"net/netip"

	"stampede/wire"
)

// Errors of Append, Lend and Announce. Nothing was accepted when one is
// returned.
var (
	ErrTooLarge  = errors.New("batch: message larger than the configured maximum")
	ErrFull      = errors.New("batch: send queue full")
	ErrKeys      = fmt.Errorf("batch: a group set has 1 to %d keys", wire.MaxSetKeys)
	ErrGuarantee = errors.New("batch: unknown guarantee")
)

// MinDatagram is the least value of PackerConfig.DatagramBytes. It has room for
// a header, a seal and some keys of a group set. The largest value is
// wire.MaxDatagramBytes.
const MinDatagram = 256

// maxTotal is the largest message with its keys: it can be compressed, and its
// offsets fit into 32 bits.
const maxTotal = wire.MaxEncodeBytes - wire.MaxSetKeys*wire.GroupBytes

// PackerConfig configures a Packer. If a field is zero, its default is used;
// only DatagramBytes has none.
type PackerConfig struct {
	// DatagramBytes is the size of a full datagram: the largest UDP payload
	// that the path carries in one packet.
	DatagramBytes int
	// MaxMessage is the size of the largest message in bytes, without its group
	// keys. If it is zero, the arena is the only limit.
	MaxMessage int
	// QueueBytes limits the bytes that were accepted and not yet popped. If it
	// is zero, the arena is the only limit.
	QueueBytes int
	// Compress is the codec for messages. CodecNone turns compression off.
	Compress wire.Codec
	// FirstNumber is the number of the first message. If it is zero, the first
	// message has number 1.
	FirstNumber uint64
	// MinLendBytes is the size of the smallest message that Lend does not copy.
	// If it is zero, DefaultMinLendBytes is used.
	MinLendBytes int
	// WholeMessages keeps each message in one datagram if it fits: if it has at most
	// DatagramBytes - wire.HeaderBytes - wire.MessageOverhead bytes. Then a lost
	// datagram costs only its own messages, but more bytes are padding. It excludes
	// Compress, and a Queue does not support it.
	WholeMessages bool
}

// Check returns an error that names the first field outside its limits.
func (c *PackerConfig) Check() error {
	switch {
	case c.DatagramBytes < MinDatagram || c.DatagramBytes > wire.MaxDatagramBytes:
		return fmt.Errorf("batch: DatagramBytes is %d, want %d to %d", c.DatagramBytes, MinDatagram, wire.MaxDatagramBytes)
	case c.MaxMessage < 0 || c.MaxMessage > maxTotal:
		return fmt.Errorf("batch: MaxMessage is %d, want 0 to %d", c.MaxMessage, maxTotal)
	case c.QueueBytes < 0:
		return fmt.Errorf("batch: QueueBytes is %d, want 0 or more", c.QueueBytes)
	case c.Compress >= wire.NumCodecs:
		return fmt.Errorf("batch: Compress is %d, which is not a codec", c.Compress)
	case c.MinLendBytes < 0:
		return fmt.Errorf("batch: MinLendBytes is %d, want 0 or more", c.MinLendBytes)
	case c.WholeMessages && c.Compress != wire.CodecNone:
		return errors.New("batch: WholeMessages and Compress are both set, but compressed messages span datagrams: choose one")
	}
	return nil
}

// withDefaults returns c with every field within its limits.
func (c PackerConfig) withDefaults() PackerConfig {
	c.DatagramBytes = min(max(c.DatagramBytes, MinDatagram), wire.MaxDatagramBytes)
	if c.MaxMessage <= 0 || c.MaxMessage > maxTotal {
		c.MaxMessage = maxTotal
	}
	if c.QueueBytes <= 0 {
		c.QueueBytes = int(^uint(0) >> 2)
	}
	if c.Compress >= wire.NumCodecs || c.WholeMessages {
		c.Compress = wire.CodecNone
	}
	c.FirstNumber = max(c.FirstNumber, 1)
	if c.MinLendBytes <= 0 {
		c.MinLendBytes = DefaultMinLendBytes
	}
	return c
}

// Message describes a message to Append and Lend, which take its bytes
// separately. For an Unpacker at the other end, the zero Message will do.
type Message struct {
	Guarantee wire.Guarantee
	Origin    uint16       // number of the local handle (an application's connection) that sends the message
	Set       uint16       // id of the message's set of destination groups, as given to Announce; ignored if Keys is not nil, and by a Queue
	Keys      []wire.Group // names of the destination groups, read only during Append or Lend; a Packer puts them into the message
}

// Packer packs messages into datagrams; an Unpacker reverses this. It serves one
// sender in one configuration. It is not safe for concurrent use: the owner must
// hold a lock around every call, including Release.
type Packer struct {
	// Append needs the fields up to config. They fill one or two cache lines.
	buf      []byte // memory of the chunk (64 KiB buffer) into which datagrams are being packed
	start    int    // offset in buf of the datagram being filled, or of the next datagram if none is being filled
	end      int    // offset in buf at which the next frame is written; equal to start if no datagram is being filled
	limit    int    // offset in buf at which the datagram being filled is full
	queued   int    // bytes that wait in finished datagrams or for compression, counted at their uncompressed size
	saved    int    // bytes that compression has saved and that are not yet attributed to a finished datagram
	next     uint64 // sequence number of the next message to be packed
	first    uint64 // sequence number of the first unfragmented message in the datagram being filled; 0 = none
	messages int    // number of unfragmented messages in the datagram being filled
	stage    *stage // buffer that collects small messages to compress them together; nil without compression
	config   PackerConfig

	capacity       int // bytes that a full datagram has for frames: its size without the header
	padRoom        int // threshold in bytes: if a datagram has at most this much room left, it is padded instead of given a fragment
	reservedChunks int // number of free chunks that the packer must leave in the arena, so that Queue.Repack cannot run out of memory
	arena          *Arena
	chunk          *Chunk     // 64 KiB buffer with the datagram being filled; the packer holds a reference; nil = none
	lastFragment   bool       // whether the datagram being filled has the last fragment of a message or batch
	firstFragment  bool       // whether the datagram being filled has the first fragment of a message or batch that continues
	inQueue        bool       // whether the packer serves a Queue; lost datagrams are then retransmitted, so fragments need no checksums
	prefixCRC      uint32     // CRC-32C of the earlier fragments of the message that continues in the datagram being filled
	parts          [][]byte   // scratch memory for the slices of a fragment whose checksum is being computed
	closed         ring       // queue of finished datagrams that wait for Pop
	lending        *Loan      // application memory with the body of the message being packed without a copy; nil if the body is copied
	pieces         []Piece    // ranges of the datagram being filled that lie in application memory, uncopied
	ended          []*Loan    // loans (application memory sent without a copy) that have become free since the last call of Ended
	flushed        []Datagram // scratch memory for the datagrams that Flush has popped and must release after sending
}

// NewPacker returns a packer that takes its memory from a. A value of c outside
// its limits is replaced by the nearest valid one; use Check to find such
// values.
//
// The arena holds all messages from Append to Release, so it limits their size. A
// message of n bytes needs at most 3*n bytes and two chunks of ChunkBytes.
func NewPacker(c PackerConfig, a *Arena) *Packer {
	p := &Packer{config: c.withDefaults(), arena: a}
	p.capacity = p.config.DatagramBytes - wire.HeaderBytes
	p.padRoom = max(p.capacity/16, wire.FragmentOverhead)
	p.next = p.config.FirstNumber
	if p.config.Compress != wire.CodecNone {
		p.stage = new(stage)
	}
	return p
}

// Append packs one message and returns its number. The message is the
// concatenation of the slices in iov. Append copies the bytes, so the caller
// may reuse iov and its slices after the call. Append accepts the whole message
// or nothing, and it never blocks. It returns:
//
//   - ErrTooLarge if the message is larger than MaxMessage, or an error that
//     wraps it if the whole arena cannot hold the message;
//   - ErrFull if the message exceeds QueueBytes or the arena has too few free
//     chunks. Try again after Flush, or Pop and Release. An empty queue accepts a message
//     that is larger than QueueBytes;
//   - ErrKeys or ErrGuarantee if m is not valid.
func (p *Packer) Append(m *Message, iov [][]byte) (number uint64, err error) {
	n := 0
	for _, part := range iov {
		n += len(part)
	}
	size := n + wire.MessageOverhead
	if size > p.limit-p.end || p.Queued()+size > p.config.QueueBytes || n > p.config.MaxMessage ||
		m.Keys != nil || m.Guarantee > wire.Safe || p.stage != nil {
		return p.appendSlow(m, iov, n)
	}
	b := wire.AppendMessage(p.buf[:p.end], m.Guarantee, m.Set, m.Origin, n)
	for _, part := range iov {
		b = append(b, part...)
	}
	p.end = len(b)
	p.countMessage()
	p.next++
	return p.next - 1, nil
}

// appendSlow is Append for a message that does not simply fit into the open
// datagram.
func (p *Packer) appendSlow(m *Message, iov [][]byte, n int) (uint64, error) {
	var f wire.Fragment
	if err := p.describe(&f, m, n); err != nil {
		return 0, err
	}
	src := messageReader{keys: m.Keys, iov: iov}
	if f.Control() {
		p.flushStage() // a batch has only messages of programs
	} else if p.stage != nil {
		return p.appendCompressed(&f, src)
	}
	return p.appendPlain(&f, src)
}

// appendPlain packs a message without compression.
func (p *Packer) appendPlain(f *wire.Fragment, src messageReader) (uint64, error) {
	if !p.hasMemory(int(f.Total), !f.Control()) {
		return 0, p.noMemory(int(f.Total), !f.Control())
	}
	p.pack(f, &src)
	return p.next - 1, nil
}

// noMemory returns the error for a message that hasMemory has refused: ErrFull only if
// a later try can succeed.
func (p *Packer) noMemory(total int, whole bool) error {
	empty := Packer{config: p.config, capacity: p.capacity, padRoom: p.padRoom}
	if need := max(empty.chunksFor(total, whole), 1); need > p.arena.Len() {
		return fmt.Errorf("%w: %d bytes need an arena of %d bytes, but it has %d",
			ErrTooLarge, total, need*ChunkBytes, p.arena.Len()*ChunkBytes)
	}
	return ErrFull
}

// describe checks a message of n bytes and sets f to the fields of its frame.
func (p *Packer) describe(f *wire.Fragment, m *Message, n int) error {
	total := n + len(m.Keys)*wire.GroupBytes
	switch {
	case n > p.config.MaxMessage:
		return ErrTooLarge
	case len(m.Keys) > wire.MaxSetKeys:
		return ErrKeys
	case m.Guarantee > wire.Safe:
		return ErrGuarantee
	case !p.withinQueueBytes(total + wire.MessageOverhead):
		return ErrFull
	}
	f.Guarantee, f.Set, f.Origin, f.Total = m.Guarantee, m.Set, m.Origin, uint32(total)
	if m.Keys != nil {
		f.Inline, f.Set = true, uint16(len(m.Keys))
	}
	return nil
}

// Announce gives the name id to a group set. Messages that are appended later
// can refer to the set by this name. Announce copies keys and packs as many
// GroupSet frames as they need, or none if it returns ErrKeys or ErrFull, which
// mean the same as for Append.
//
// The caller must not reuse a name for other keys, and must limit the number of
// names.
func (p *Packer) Announce(id uint16, keys []wire.Group) error {
	if len(keys) == 0 || len(keys) > wire.MaxSetKeys {
		return ErrKeys
	}
	rest := max(len(keys)-keysIn(p.room()), 0)
	each := keysIn(p.capacity)
	if !p.withinQueueBytes(wire.GroupSetOverhead + len(keys)*wire.GroupBytes) {
		return ErrFull
	}
	if p.chunksForFull((rest+each-1)/each) > p.freeChunks() {
		return ErrFull
	}
	p.packSet(id, keys)
	return nil
}

// packSet packs the GroupSet frames of a set. The caller has checked that there
// is enough memory.
func (p *Packer) packSet(id uint16, keys []wire.Group) {
	for offset := 0; offset < len(keys); {
		n := min(keysIn(p.room()), len(keys)-offset)
		if n == 0 {
			p.padAndClose()
			p.open()
			continue
		}
		b := wire.AppendGroupSet(p.buf[:p.end], id, uint16(len(keys)), uint16(offset), keys[offset:offset+n])
		p.end = len(b)
		offset += n
	}
}

// keysIn returns the number of keys in a GroupSet frame of the given size.
func keysIn(bytes int) int {
	return max(bytes-wire.GroupSetOverhead, 0) / wire.GroupBytes
}

// Queued returns the number of bytes that count against QueueBytes.
func (p *Packer) Queued() int { return p.queued + p.saved + p.end - p.start }

// withinQueueBytes reports whether QueueBytes allows n more bytes.
func (p *Packer) withinQueueBytes(n int) bool {
	return p.Queued() == 0 || p.Queued()+n <= p.config.QueueBytes
}

// freeChunks returns the number of chunks that the packer may take.
func (p *Packer) freeChunks() int { return p.arena.Free() - p.reservedChunks }

// Backlog returns the number of datagrams that wait: the closed ones, the open
// one, and those that staged messages would fill without compression.
func (p *Packer) Backlog() int {
	n := p.closed.n
	if p.stage != nil {
		n += (len(p.stage.frames) + p.capacity - 1) / p.capacity
	}
	if p.end > p.start {
		n++
	}
	return n
}

// nextNumber returns the number that the next message gets.
func (p *Packer) nextNumber() uint64 {
	if p.stage != nil {
		return p.next + uint64(p.stage.messages)
	}
	return p.next
}

// Pop removes and returns the oldest datagram, or returns the zero Datagram if
// Backlog is 0. If only the open datagram is left, Pop closes it, however short
// it is: nothing else could fill it before it is sent. The first
// wire.HeaderBytes of the datagram are undefined; the caller writes the header
// there, for example with Datagram.PutHeader. The caller must give the memory back
// with Release.
func (p *Packer) Pop() Datagram {
	var d Datagram
	p.popInto(&d)
	return d
}

// popInto is Pop without copies of the result. If Backlog is 0, it leaves d as it is.
func (p *Packer) popInto(d *Datagram) {
	if p.closed.n == 0 {
		p.flushStage()
	}
	if p.closed.n == 0 {
		if p.end == p.start {
			return
		}
		p.close()
	}
	*d = *p.closed.front()
	p.closed.pop()
	p.queued -= len(d.Bytes) + d.saved
}

// Release takes back the memory of a popped datagram and sets *d to the zero
// Datagram. Datagrams may be released in any order. If d was the last one that
// referred to a lent message, the loan has ended; see Ended. Releasing the zero
// Datagram does nothing.
func (p *Packer) Release(d *Datagram) {
	if d.Chunk == nil {
		return
	}
	p.releasePieces(d.Pieces)
	d.Chunk.Release()
	*d = Datagram{}
}

// Flush sends all waiting messages to an Unpacker at the address to. It pops the
// datagrams, writes their headers, adds them to b, and calls send, which is usually the
// method Send of a sock.Socket. Then it resets b and releases the datagrams, also if
// send has failed. It returns the error of send.
func (p *Packer) Flush(b *SendBatch, to netip.AddrPort, send func(*SendBatch) error) error {
	for p.Backlog() > 0 {
		d := p.Pop()
		d.PutHeader()
		b.Add(to, &d)
		p.flushed = append(p.flushed, d)
	}
	err := send(b)
	b.Reset()
	for i := range p.flushed {
		p.Release(&p.flushed[i])
	}
	p.flushed = p.flushed[:0]
	return err
}

// Close returns all memory that was not popped to the arena. Datagrams with
// loans must be popped and released before, or their loans are lost. After
// Close only Release may be called.
func (p *Packer) Close() {
	p.flushStage()
	for p.closed.n > 0 {
		d := p.Pop()
		p.Release(&d)
	}
	if p.chunk != nil {
		p.chunk.Release()
	}
	p.chunk, p.buf = nil, nil
	p.start, p.end, p.limit = 0, 0, 0
}
