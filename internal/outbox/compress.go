package outbox

import (
	"math"
	"slices"
	"sync"

	"stampede/batch"
)

// To compress a long message can take a second, and the loop needs the send queue's lock in each pass. So the sender
// releases that lock meanwhile. Its message takes room as if it were queued, but gets its number only afterwards.

// minUnlockedBytes is the length from which a message is compressed without the lock. A shorter one takes at most twice
// as long as a batch, and would gain too little for the further passes that the loop runs meanwhile.
const minUnlockedBytes = 128 << 10

// compression is the state of the senders that compress without the send queue's lock.
type compression struct {
	minBytes int    // length from which they do; 0 if the processor does not compress
	sizes    []int  // lengths of the messages whose senders have the encoder or wait for it; guarded by Queue.mu
	delay    func() // nil except in tests; see DelayCompression

	// encoder lets one sender at a time compress, because an encoder for each would take too much memory.
	encoder sync.Mutex
}

// SetLongMessageBytes sets the length above which a message is compressed without the lock, if the queue compresses. It is for
// tests, and must be called before the queue is used.
func (o *Queue) SetLongMessageBytes(n int) {
	if o.compression.minBytes > 0 {
		o.compression.minBytes = n + 1
	}
}

// DelayCompression makes a sender call f before it compresses a long message, without a lock. It is for tests, too.
func (o *Queue) DelayCompression(f func()) { o.compression.delay = f }

// compressesUnlocked reports whether a message must go through appendCompressed. The lock is held.
func (o *Queue) compressesUnlocked(size int) bool {
	c := &o.compression
	if c.minBytes == 0 || size < c.minBytes || size > o.maxMessageBytes {
		return false
	}
	// The loop must not wait for the encoder when it sends for a function of Serve or for a router.
	return len(c.sizes) == 0 || !o.loop.IsCaller()
}

// noteCompressing reminds the room of the messages that are being compressed. It remembers only its longest message, and
// when that is sent, one of these must take its place. Otherwise they would fill the queue, and short messages would
// wait for their compression. The lock is held.
func (o *Queue) noteCompressing() {
	for _, size := range o.compression.sizes {
		o.room.NoteQueued(math.MaxUint64, size)
	}
}

// appendCompressed is core.Queue.Append for a long message of s. The lock is held at the call and at the return, but
// not in between.
func (o *Queue) appendCompressed(s *Sender, m *batch.Message, parts [][]byte, size int) (number uint64, err error) {
	if !o.queue.Accepts() {
		return 0, batch.ErrFull
	}
	c, long := &o.compression, o.queue.Long()
	inline, err := long.Prepare(m, parts, size)
	if err != nil {
		return 0, err
	}
	o.room.EndTicket(&s.tickets, size)   // Other goroutines of the handle must not use the ticket meanwhile.
	o.room.Reserve(math.MaxUint64, size) // Any number of shorter messages can be sent before this one.
	c.sizes = append(c.sizes, size)
	hasEncoder := c.delay == nil && c.encoder.TryLock() // If the loop has found it free, no later sender may take it first.
	o.mu.Unlock()

	if c.delay != nil {
		c.delay()
	}
	if !hasEncoder {
		c.encoder.Lock()
	}
	defer c.encoder.Unlock()
	long.Compress(inline, parts, size)

	o.mu.Lock()
	i := slices.Index(c.sizes, size)
	c.sizes = slices.Delete(c.sizes, i, i+1)
	o.room.EndReservation(size)
	o.room.NoteQueued(o.last, size) // Even if the message is refused now, Room must forget the number from Reserve.
	switch {
	case o.closed || s.closed.Load():
		return 0, ErrClosed
	case !o.queue.Accepts():
		return 0, batch.ErrFull
	}
	return long.Finish(m, parts, size)
}
