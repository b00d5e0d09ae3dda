package evs

import "context"

// server is an application whose function runs on the loop.
type server struct {
	ctx  context.Context
	f    func([]Event) error
	buf  []Event
	done chan error // gets the error of Serve's callback, or nil when the processor or the handle has ended
}

func (h *local) serve(ctx context.Context, f func([]Event) error) error {
	if h.turn.inServe() { // in a function of another Serve
		return ErrServing
	}
	s := &server{ctx: ctx, f: f, buf: make([]Event, ServeBatch), done: make(chan error, 1)}
	if !h.server.CompareAndSwap(nil, s) {
		return ErrServing
	}
	if h.closed.Load() && h.server.CompareAndSwap(s, nil) {
		return h.gone() // close did not see the server
	}
	h.turn.servers.count.Add(1)
	defer h.turn.servers.count.Add(-1)
	h.mailbox.wake()
	h.turn.recall()
	var err error
	select {
	case err = <-s.done:
	case <-h.life.done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	h.server.CompareAndSwap(s, nil)
	h.turn.servers.await() // f may still be running
	if err == nil {        // the loop or the handle has ended
		err = serveHere(ctx, h, f)
	}
	return err
}

// runServer calls the function of Serve with all events that are queued. The loop calls
// it.
func (h *local) runServer() {
	s := h.server.Load()
	if s == nil {
		return
	}
	for more := false; s.ctx.Err() == nil; more = true {
		n, err := h.take(s.buf, false)
		if err == nil && (n > 0 || more) {
			err = s.f(s.buf[:n])
		}
		if err != nil {
			if h.server.CompareAndSwap(s, nil) {
				s.done <- err
			}
			return
		}
		if n < len(s.buf) {
			break
		}
	}
	h.giveBack()
}
