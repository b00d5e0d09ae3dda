package ipcclient

import (
	"context"
	"time"

	"stampede/internal/ipc"
)

// A send that must not block still succeeds only when its message is written, like one that may. Five rules keep long
// messages, and those that share a connection with a flood, from being refused for ever:
//
//   - The daemon's limit for the request ring only keeps the delay short. A long message, or one whose turn has come,
//     overdraws that limit if the ring has room.
//   - If its turn has come while buf is empty and the ring or socket is too full, it is refused, and other such sends leave
//     room for its retry. So an event loop that has a connection to itself does not wait.
//   - A message that is longer than the whole ring or socket is begun when the daemon has read everything before it. The
//     daemon then reads it even while the cluster is busy, as it does for the C libraries.
//   - If a part is left all the same, a long send waits briefly for the daemon to read, and otherwise withdraws the message.
//     A short one never waits.
//   - If it has failed behind other records, the room is reserved for it while it is retried. That stops a flood until
//     the next try. So the daemon keeps half of the ring for overdrawing, which is enough beside all but long messages.
//
// A ring as long as the longest message would avoid the wait for the daemon. But all of such a ring would become resident,
// because even short messages use each of its pages in turn. And some connections have no ring at all.

const (
	// tryPatience is how long such a send waits, for each MiB of its message. A reservation or a hold lapses after the same
	// time without a retry.
	tryPatience = 100 * time.Millisecond
	// wholeWriteBytes is the length up to which a socket of Linux takes all of a write, or nothing.
	wholeWriteBytes = 32 << 10
)

// mayTry reports whether a send that must not block may begin a record of size bytes, while buf is empty. The lock is held.
func (o *outgoing) mayTry(size int) bool {
	if o.ring == nil { // For a short record, only the write shows whether the socket is full.
		return size+ipc.TrailerBytes <= wholeWriteBytes || o.fits(min(size, socketBytes-ipc.TrailerBytes))
	}
	size += ipc.TrailerBytes
	room, err := o.ring.Room(size)
	if err != nil || room >= size { // The write reports the error.
		return true
	}
	return size > ipc.MinRequestRoom && room > 0 && o.ring.Free() >= min(size, o.ring.Size())
}

// HasRoom reports whether a record of size bytes could be written at once, without waiting for the daemon.
func (c *Conn) HasRoom(size int) bool {
	o := &c.outgoing
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil || o.closed { // The ring may be gone.
		return false
	}
	return size+ipc.TrailerBytes <= o.capacity() && o.hasRoom(size, false)
}

// capacity returns how many bytes the empty ring or socket takes.
func (o *outgoing) capacity() int {
	if o.ring == nil {
		return socketBytes
	}
	return o.ring.Size()
}

// fits reports whether the ring or socket has free bytes for a record of size bytes, whatever the daemon's limit is.
// The lock is held.
func (o *outgoing) fits(size int) bool {
	if o.ring == nil {
		return size+ipc.TrailerBytes <= socketBytes-o.direct.Unread()
	}
	return size+ipc.TrailerBytes <= o.ring.Free()
}

// hold notes that a record of size bytes is refused because it does not fit. If its turn has come, it keeps that, and the
// other sends that must not block leave room for it. The longest such record gets the hold, or a flood of shorter ones, which
// renews its own at each retry, would keep it out. The lock is held.
func (o *outgoing) hold(size int) {
	kind := kindOf(size, false)
	o.turns.refused |= kind
	if o.turns.overtaken&kind != 0 && size > o.held && size+ipc.TrailerBytes <= o.capacity() {
		o.held = size
		o.restartLapse()
	}
}

// finishTry decides about the message of a send that must not block, whose record of size bytes is the last in buf, from
// the index start on. The lock is held, except while it sleeps.
func (o *outgoing) finishTry(size, start, mark int) error {
	isAlone := start == 0
	switch {
	case isAlone && o.copied == 0:
		o.groups = o.groups[:0]
		o.endRound()
	case size+ipc.TrailerBytes <= wholeWriteBytes && o.copied <= start:
		o.groups = o.groups[:0]
		o.buf = o.buf[:start]
		if time.Since(o.refusedAt) < tryPatience { // Slower retries would stop the flood, and still come after the lapse.
			o.reserve(size)
		}
	default:
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(max(size>>20, 1))*tryPatience)
		defer cancel()
		if err := o.awaitWritten(ctx, mark); err != context.DeadlineExceeded {
			return err
		}
		if !isAlone {
			o.reserve(size)
		}
	}
	o.turns.refused |= kindOf(size, false)
	o.refusedAt = time.Now()
	return ErrQueueFull
}

// reserve makes all other senders wait until a record like a refused one of size bytes has found room. The lock is held.
func (o *outgoing) reserve(size int) {
	o.reserved = kindOf(size, false)
	o.restartLapse()
}

func (o *outgoing) restartLapse() {
	if o.lapse != nil {
		o.lapse.Reset(tryPatience)
		return
	}
	o.lapse = time.AfterFunc(tryPatience, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.endReservation()
	})
}

// admitReserved is admit while the room is reserved.
func (o *outgoing) admitReserved(size int, wait bool) error {
	if kindOf(size, wait) != o.reserved {
		return ErrQueueFull
	}
	if !o.hasRoom(size, wait) {
		o.reserve(size)
		return ErrQueueFull
	}
	o.endReservation()
	return nil
}

func (o *outgoing) endReservation() {
	o.reserved = 0
	o.held = 0
	o.lines.beginRound()
}
