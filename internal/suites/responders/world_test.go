package responders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/friend"
	"stampede/internal/testkit/bubble"
	"stampede/internal/testkit/testenv"
)

const (
	patience    = 40 * time.Second // longer than senders wait for a handle that does not receive
	requestMark = 'q'              // the first byte of a request
)

func (s shape) withDefaults() shape {
	s.requesters = cmp.Or(s.requesters, 1)
	s.responders = cmp.Or(s.responders, 1)
	s.stages = cmp.Or(s.stages, 1)
	s.size = cmp.Or(s.size, 1000)
	s.pieces = cmp.Or(s.pieces, 1)
	s.ratio = cmp.Or(s.ratio, 1)
	s.burst = cmp.Or(s.burst, 40e6)
	s.work = cmp.Or(s.work, time.Millisecond)
	s.limits.HistoryBytes = cmp.Or(s.limits.HistoryBytes, history)
	s.backlog = cmp.Or(s.backlog, copiesEnd+history)
	return s
}

// result is what became of a shape.
type result struct {
	replies, due int64         // replies of the last stage that have arrived, and that all accepted requests would cause
	err          error         // first error of any program
	stalled      bool          // whether nothing was received for the time of patience, although messages were on their way
	took         time.Duration // simulated time
	backlog      int64         // most bytes that were sent to a responder, but not received by it
	unrelated    time.Duration // longest time that the unrelated sender took to send and flush a message
}

// world runs the programs of a shape.
type world struct {
	shape
	t          *testing.T
	ctx        context.Context
	processors []*evs.Processor
	sockets    map[int]string // paths of the daemons' sockets, by the index of the processor
	running    sync.WaitGroup

	requesting atomic.Int64    // number of requesters that have not finished
	requests   atomic.Int64    // number of accepted requests
	received   atomic.Int64    // number of messages that all programs have received
	replies    atomic.Int64    // number of the last stage's replies that have arrived
	sentTo     [4]atomic.Int64 // bytes sent to the group of each stage, and to that of the last replies

	mu            sync.Mutex
	err           error
	mostWaiting   int64
	unrelatedWait time.Duration
}

// run returns when all replies have arrived, when a program was closed, or when nothing happens any more.
func run(t *testing.T, s shape) result {
	ctx, cancel := context.WithCancel(context.WithoutCancel(bubble.Context(t)))
	w := &world{shape: s, t: t, ctx: ctx, sockets: map[int]string{}}
	defer w.running.Wait()
	defer cancel()
	w.startProcessors()
	w.startPrograms()
	began := time.Now()
	receivedAt := began
	for received := int64(0); ; {
		time.Sleep(10 * time.Millisecond)
		if n := w.received.Load(); n > received {
			received = n
			receivedAt = time.Now()
		}
		requested := w.requesting.Load() == 0
		r := w.result()
		r.took = receivedAt.Sub(began)
		if requested && r.replies >= r.due || errors.Is(r.err, evs.ErrSlow) {
			return r
		}
		if requested && r.err != nil && time.Since(receivedAt) > time.Second {
			return r // Refused replies are missing.
		}
		if time.Since(receivedAt) > patience || r.took > 10*patience {
			r.stalled = true
			return r
		}
	}
}

func (w *world) result() result {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := result{due: w.requests.Load(), replies: w.replies.Load(), err: w.err, backlog: w.mostWaiting, unrelated: w.unrelatedWait}
	for range w.stages {
		r.due *= int64(w.responders * w.pieces)
	}
	return r
}

// failed notes the first error of any program, and reports whether err is one.
func (w *world) failed(who string, err error) bool {
	if err != nil && w.ctx.Err() == nil {
		w.mu.Lock()
		w.err = cmp.Or(w.err, fmt.Errorf("%s: %w", who, err))
		w.mu.Unlock()
	}
	return err != nil
}

func (w *world) noteWaiting(bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mostWaiting = max(w.mostWaiting, bytes)
}

func (w *world) noteUnrelatedWait(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unrelatedWait = max(w.unrelatedWait, d)
}

func (w *world) config(id int) evs.Config {
	return evs.Config{
		ID: evs.ProcessorID(id), Multicast: netip.MustParseAddrPort("239.192.7.1:5500"),
		Network: bubble.Port(w.t, netip.AddrPort{}), Logger: slog.New(slog.DiscardHandler),
	}
}

// startProcessors starts one for each requester, each responder, and the unrelated sender, in this order.
func (w *world) startProcessors() {
	count := w.requesters + w.stages*w.responders + 1
	for i := range count {
		c := w.config(i + 1)
		c.Expect = evs.Expected{Count: count}
		c.StartTogether = true
		c.Compress = w.compress
		c.Limits = w.limits
		p, err := evs.New(c)
		testenv.Must(w.t, err)
		w.t.Cleanup(func() { p.Close() })
		if w.mixed && i == count-1 {
			friend.Of(p).RefuseDebts()
		}
		w.processors = append(w.processors, p)
		w.running.Go(func() { w.failed("start", p.Start(w.ctx)) })
	}
	w.running.Wait()
}

func (w *world) startPrograms() {
	for i := range w.stages * w.responders {
		host, stage := w.requesters+i, i/w.responders
		in := w.responderHandle(host, groupOf(stage))
		out := in
		if w.ownHandle {
			out = w.responderHandle(host, nil)
		}
		w.running.Go(func() { w.respond(in, out, stage) })
	}
	replies := w.handle(0, evs.HandleOptions{}, groupOf(w.next(w.stages-1)))
	unrelated := w.handle(len(w.processors)-1, evs.HandleOptions{}, nil)
	time.Sleep(100 * time.Millisecond) // The joins must be ordered before the first request.
	w.running.Go(func() { w.sendUnrelated(unrelated) })
	if w.churn {
		w.running.Go(w.comeAndGo)
	}
	w.requesting.Store(int64(w.requesters))
	if w.sendsFirst {
		w.running.Go(func() {
			w.request(replies)
			w.collect(replies)
		})
		return
	}
	w.running.Go(func() { w.collect(replies) })
	for host := range w.requesters {
		if w.oneHost && host == 0 {
			host = w.requesters
		}
		h := w.handle(host, evs.HandleOptions{}, nil)
		w.running.Go(func() { w.request(h) })
	}
}

func (w *world) handle(host int, o evs.HandleOptions, groups []evs.Group) *evs.Handle {
	h, err := w.processors[host].Handle(o)
	testenv.Must(w.t, err)
	return w.join(h, groups)
}

func (w *world) responderHandle(host int, groups []evs.Group) *evs.Handle {
	o := evs.HandleOptions{WhenFull: w.whenFull, SocketOnly: w.socketOnly}
	if !w.daemon {
		return w.handle(host, o, groups)
	}
	if w.sockets[host] == "" {
		dir, err := os.MkdirTemp("", "") // The name of t.TempDir is too long for a socket.
		testenv.Must(w.t, err)
		w.sockets[host] = filepath.Join(dir, "s")
		server := daemon.NewServer(w.processors[host], daemon.ServerOptions{})
		go server.Serve(bubble.Listen(w.t, w.sockets[host]))
		w.t.Cleanup(func() {
			server.Close()
			os.RemoveAll(dir)
		})
	}
	h, err := evs.Dial(w.ctx, w.sockets[host], o)
	testenv.Must(w.t, err)
	return w.join(h, groups)
}

func (w *world) join(h *evs.Handle, groups []evs.Group) *evs.Handle {
	w.t.Cleanup(func() { h.Close() })
	testenv.Must(w.t, h.Join(w.ctx, groups...))
	return h
}

func groupOf(stage int) []evs.Group { return []evs.Group{evs.GroupNamed(fmt.Sprint("stage", stage))} }

// next returns the stage to whose group the replies of a stage go.
func (w *world) next(stage int) int {
	if w.sameGroup {
		return stage
	}
	return stage + 1
}
