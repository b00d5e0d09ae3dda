package ipcclient

import (
	"context"
	"slices"
)

// A message in outgoing.buf would be lost if this process ended, or if the daemon stopped. So a send succeeds only
// when its message is written. If its context ends first, it withdraws the message: it changes the last byte of the
// message's trailer, which makes the daemon discard it.
//
// Writes end at multiples of eight bytes, as records do. So that byte is unwritten as long as any part of the message is.

// unwritten is a message in outgoing.buf whose sender waits.
type unwritten struct {
	end    int        // index in outgoing.buf after the message
	result chan error // gets one value when the message is written, or cannot be
}

// awaitWritten waits until the last message in buf is written. If ctx ends first, it withdraws the message through
// buf[mark]. The lock is held, except while it sleeps.
func (o *outgoing) awaitWritten(ctx context.Context, mark int) error {
	m := o.newUnwritten()
	m.end = len(o.buf)
	o.unwritten = append(o.unwritten, m)
	defer func() { o.spare = append(o.spare, m) }()
	o.groups = o.groups[:0] // The daemon does not note the groups of a withdrawn message.

	o.mu.Unlock()
	select {
	case err := <-m.result:
		o.mu.Lock()
		return err
	case <-ctx.Done():
		o.mu.Lock()
	}
	if i := slices.Index(o.unwritten, m); i >= 0 && o.copied <= mark {
		o.unwritten = slices.Delete(o.unwritten, i, i+1)
		o.buf[mark] = 1
		return ctx.Err()
	}
	o.mu.Unlock()
	defer o.mu.Lock()
	return <-m.result // It is there already, unless the kernel has cut a write within the padding.
}

// newUnwritten takes from the free list if it can, because a flood waits for many of its messages.
func (o *outgoing) newUnwritten() *unwritten {
	n := len(o.spare)
	if n == 0 {
		return &unwritten{result: make(chan error, 1)}
	}
	m := o.spare[n-1]
	o.spare = o.spare[:n-1]
	return m
}

// releaseWritten ends the waits for messages that are written. If the connection has failed, it ends the others, too.
// The lock is held.
func (o *outgoing) releaseWritten() {
	n := 0
	for _, m := range o.unwritten {
		if m.end <= o.copied {
			o.unconfirmed++ // here, and not by the sender, so that a concurrent Close counts the message
			m.result <- nil
		} else if o.err != nil {
			m.result <- o.err
		} else {
			break
		}
		n++
	}
	o.unwritten = slices.Delete(o.unwritten, 0, n)
}
