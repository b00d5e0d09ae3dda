package daemon

import "time"

// This file has the limits and times on the way of an event to a program. Policy has those that operators can set.

// How much is written at once.
const (
	receiveBatch = 256            // most events that are taken from a handle at once
	flushBytes   = 128 << 10      // bytes of records that are written at once; one message may be longer
	keptBytes    = 8 * flushBytes // largest buffer for records that is kept for reuse

	// sharedBytes is the size of the memory shared with a client: several writes.
	// While the client uses all of it, events go through the socket.
	sharedBytes = 1 << 20
	// minSharedWrite is the size from which on a write goes through shared memory. The
	// record that announces a block costs as much as writing this many bytes.
	minSharedWrite = 4 << 10
)

// The event socket begins with a small send buffer. A program that never reads takes no more memory than
// that. A program that reads while events wait gets the large buffer. With it a flood is faster, and a
// program that reads only now and then receives more each time.
//
// The kernel reports a socket as writable when less than a quarter of the buffer is in use, and
// frees the bytes of one write(2) together. A program in C leaves the last byte in the socket.
// So only short writes may go into the small buffer: otherwise that byte would fill it for ever.
const (
	smallSendBuffer = 16 << 10
	smallWrite      = 2 << 10
	largeSendBuffer = 256 << 10
)

// What happens when a client is behind. Until the relay receives its events, they stay in the history of the processor, and the
// cluster can soon send no more. So the daemon waits only for milliseconds.
const (
	// farBehindBytes is the longest queue of a client to which the processor's loop writes. That of a program that
	// reads does not become longer.
	farBehindBytes = 1 << 20
	// catchUpTime is the time that a client has to read all that waits for it, or at least catchUpBytes. Otherwise the
	// relay receives its events.
	catchUpTime  = 5 * time.Millisecond
	catchUpBytes = 32 << 10
	// The relay waits between two calls of Receive, so that it gets many events at once.
	minRelayPause = time.Millisecond
	maxRelayPause = 20 * time.Millisecond
	// stallSteps is how long the messages of a client wait until it reads events, in steps of a millisecond. Steps are
	// counted, so that a busy machine gives the client more time.
	stallSteps = 50
	// finishTimeout is the time that a disconnected client has to read its queue.
	finishTimeout = time.Second
)

// turnTimeout is how long an eventWriter waits for its turn (turns.go). Then the relay receives the events of its client.
// Tests change it.
var turnTimeout = 20 * time.Millisecond
