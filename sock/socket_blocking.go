package sock

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"time"

	"stampede/batch"
)

var errNoRoom = errors.New("sock: len(dst) is 0: receive into make([]batch.Received, 64)")

// ReceiveContext waits for packets and stores up to len(dst) of them in dst. Each is a
// datagram or a GSO batch: read it with batch.Received.Datagrams. Its bytes are valid until the
// next receive; see Receive.
//
// It returns at least one packet, or an error:
//
//   - ctx.Err() if ctx has ended, even if packets wait. They stay for the next call;
//   - net.ErrClosed if Close was called;
//   - the error of a system call.
//
// It does not allocate as long as ctx stays the same. In a dense stream it collects packets
// for about 0.1 ms; see Config.Coalesce.
func (s *Socket) ReceiveContext(ctx context.Context, dst []batch.Received) (int, error) {
	return s.receiveBlocking(ctx, time.Time{}, dst)
}

// ReceiveBefore is like ReceiveContext, but with a deadline. It returns
// os.ErrDeadlineExceeded if nothing has arrived until then, or if the deadline had passed
// before the call. The zero deadline means no limit. It does not allocate.
func (s *Socket) ReceiveBefore(deadline time.Time, dst []batch.Received) (int, error) {
	return s.receiveBlocking(context.Background(), deadline, dst)
}

func (s *Socket) receiveBlocking(ctx context.Context, deadline time.Time, dst []batch.Received) (int, error) {
	if len(dst) == 0 {
		return 0, errNoRoom
	}
	d, err := s.timeLeft(ctx, deadline)
	if err != nil {
		return 0, err
	}
	s.watch(ctx)
	for err == nil {
		if n, err := s.receiveOrWait(d, dst); n > 0 || err != nil {
			return n, err
		}
		d, err = s.timeLeft(ctx, deadline)
	}
	if err == os.ErrDeadlineExceeded {
		// A process that did not run for a while must not take that for silence.
		if n, err := s.Receive(dst); n > 0 || err != nil {
			return n, err
		}
	}
	return 0, err
}

// timeLeft returns how long a receive may wait, -1 for no limit, or why it must end.
func (s *Socket) timeLeft(ctx context.Context, deadline time.Time) (time.Duration, error) {
	if s.guard.closed.Load() {
		return 0, net.ErrClosed
	}
	if err := ctx.Err(); err != nil || deadline.IsZero() {
		return -1, err
	}
	if d := time.Until(deadline); d > 0 {
		return d, nil
	}
	return 0, os.ErrDeadlineExceeded
}

// attempt has the argument and the results of a Receive that the implementation calls while
// it waits. A closure for each call would allocate.
type attempt struct {
	dst []batch.Received
	n   int
	err error
	try func() bool // calls Receive once, stores its results, and reports whether it returned packets or an error
}

func newAttempt(s *Socket) *attempt {
	a := new(attempt)
	a.try = func() bool {
		a.n, a.err = s.Receive(a.dst)
		return a.n > 0 || a.err != nil
	}
	return a
}

// receiveOrWait returns packets, or 0 for any of the reasons that end Wait(d).
func (s *Socket) receiveOrWait(d time.Duration, dst []batch.Received) (int, error) {
	s.guard.waiting.Lock()
	defer s.guard.waiting.Unlock()
	if s.guard.closed.Load() {
		return 0, net.ErrClosed
	}
	a := s.attempt
	a.dst, a.n, a.err = dst, 0, nil
	err := s.impl.tryOrWait(d, a.try)
	a.dst = nil
	return a.n, cmp.Or(a.err, err)
}

// watch makes the end of ctx wake the loop. This allocates, so it lasts until another
// context takes its place. At worst a later Wait returns early.
func (s *Socket) watch(ctx context.Context) {
	g, done := s.guard, ctx.Done()
	if done == nil || done == g.watched {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed.Load() {
		return
	}
	if g.unwatch != nil {
		g.unwatch()
	}
	g.watched, g.unwatch = done, context.AfterFunc(ctx, s.Wake)
}
