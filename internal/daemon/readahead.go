package daemon

import (
	"cmp"
	"io"
	"time"

	"stampede/internal/ipc"
)

// readAhead keeps a program's send from waiting for the cluster.
//
// The C libraries begin a request that exceeds the room in the socket or ring only if that is empty, and then wait until
// they have written all of it. An earlier request may be waiting for the cluster at that time. So another goroutine
// reads one more request, except for its last byte. The send returns, and because of that byte the library refuses the
// next long message with CS_ERR_TRY_AGAIN.
type readAhead struct {
	timer *time.Timer      // starts the goroutine; nil unless startReadAhead was called since the last read
	next  chan *ipc.Buffer // yields the buffer that replaces client.requests when the goroutine ends
}

// readAheadDelay spares the short waits of a flood a goroutine and a buffer.
const readAheadDelay = 5 * time.Millisecond

// startReadAhead is called before a request that may wait for the cluster. Until stopReadAhead, the caller may execute
// the requests in c.requests, but must not read more.
func (c *client) startReadAhead() {
	if c.ahead.timer != nil || c.handle == nil {
		return
	}
	var source io.Reader = c.conn
	if c.ring != nil {
		source = ringStream{c}
	}
	requests := *c.requests
	c.ahead.timer = time.AfterFunc(readAheadDelay, func() { c.ahead.next <- requests.ReadAhead(source) })
}

// stopReadAhead is called when all complete requests in c.requests are executed, or the connection has ended. It reports
// whether it has replaced c.requests.
func (c *client) stopReadAhead() bool {
	timer := c.ahead.timer
	c.ahead.timer = nil
	if timer == nil || timer.Stop() {
		return false
	}
	c.conn.SetReadDeadline(time.Unix(1, 0))
	c.requests = <-c.ahead.next
	c.conn.SetReadDeadline(time.Time{})
	if c.s.stopping.Load() { // restore the deadline of stopAccepting
		c.conn.SetReadDeadline(time.Unix(1, 0))
	}
	return true
}

// ringStream reads a client's request ring like a socket. Unlike readRing, it leaves c.requests and c.answers alone.
type ringStream struct{ c *client }

func (s ringStream) Read(p []byte) (int, error) {
	r := s.c.ring
	for r.IsEmpty() && r.PrepareSleep() {
		if _, err := r.in.Read(r.bells[:]); err != nil {
			return 0, err
		}
	}
	b, err := r.Take(len(p))
	if len(b) == 0 {
		return 0, cmp.Or(err, io.ErrNoProgress) // the program has broken the ring
	}
	n := copy(p, b)
	r.taken += n
	wanted := min(len(p)-n, r.Size())
	if r.Grant(max(r.window, wanted)) {
		err = s.c.write(roomAnswer)
	}
	return n, err
}
