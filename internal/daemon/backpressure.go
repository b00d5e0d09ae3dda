package daemon

import "time"

// backpressure keeps a program that sends faster than the network from delaying the other programs of its host.
//
// On a congested network, a blocking send waits before the send queue is full. The daemon mostly uses sends that do not
// block, so that a burst can use the whole queue. But once a program has filled the queue, some of its messages get a
// blocking send, until it slows down. Its request ring grows meanwhile, and holds what the queue would have taken.
type backpressure struct {
	until time.Time // time until which the program counts as too fast; zero = it does not
	bytes int       // bytes of requests since the last blocking send
}

// A program remains too fast while it sends backpressureBytes within backpressureTime of each blocking send.
const backpressureBytes, backpressureTime = 16 << 10, 20 * time.Millisecond

// noteBlockingSend notes that a blocking send has returned.
func (b *backpressure) noteBlockingSend() { b.until, b.bytes = time.Now().Add(backpressureTime), 0 }

// count counts a message of so many bytes.
func (b *backpressure) count(bytes int) { b.bytes = min(b.bytes+bytes, backpressureBytes) }

// isDue reports whether the next message needs a blocking send.
func (b *backpressure) isDue() bool {
	if b.bytes < backpressureBytes || b.until.IsZero() {
		return false
	}
	if time.Now().After(b.until) {
		b.until = time.Time{}
	}
	return !b.until.IsZero()
}
