package bench

import (
	"context"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"stampede/bench/internal/worker"
	"stampede/evs"
	"stampede/internal/remote/hosts"
)

// hub is a group of engines in one process whose order is that of a lock. A
// test may have it deliver otherwise than it should.
type hub struct {
	mu     sync.Mutex
	room   sync.Cond // some queue has become shorter
	joined map[int]*fake
	full   chan struct{} // closed when all hosts are there
	hosts  int
	// wrong, if set, is what host gets instead of the n-th message (from 1) that the
	// hub orders. What it returns is delivered in that order.
	wrong func(host, n int, e evs.Event) []evs.Event
	n     int
}

func newHub(hosts int) *hub {
	h := &hub{joined: map[int]*fake{}, full: make(chan struct{}), hosts: hosts}
	h.room.L = &h.mu
	return h
}

// fake is an engine of a hub.
type fake struct {
	worker.Handle // nil; for the methods that no test calls

	hub    *hub
	host   int
	number uint64
	groups []*fake // the host's handle for each group; the first is this one
	queue  []evs.Event
	closed bool
	ready  chan struct{} // capacity 1: there is something
}

// fakeQueue is how many events a fake keeps for its host.
const fakeQueue = 4096

func (h *hub) open(ctx context.Context, a *worker.Assignment) (*worker.System, error) {
	h.mu.Lock()
	if h.joined[a.Host] != nil { // the run is tried again
		h.joined, h.full, h.n = map[int]*fake{}, make(chan struct{}), 0
	}
	full := h.full
	handles := make([]*fake, a.Plan.Groups)
	for i := range handles {
		regular := evs.Event{Kind: evs.Regular, Config: &evs.ConfigChange{Kind: evs.Regular}}
		handles[i] = &fake{hub: h, host: a.Host, queue: []evs.Event{regular}, ready: make(chan struct{}, 1)}
	}
	f := handles[0]
	f.groups = handles
	h.joined[a.Host] = f
	if len(h.joined) == h.hosts {
		close(h.full)
	}
	h.mu.Unlock()
	select {
	case <-full:
		return &worker.System{Clients: worker.NewLoads(handles, a), State: f.state, Close: f.Close}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f *fake) McastJoined(ctx context.Context, g evs.Guarantee, iov ...[]byte) error {
	return f.McastGroups(ctx, g, nil, iov...)
}

func (f *fake) McastGroups(ctx context.Context, g evs.Guarantee, to []evs.Group, iov ...[]byte) error {
	stop := context.AfterFunc(ctx, f.hub.room.Broadcast)
	defer stop()
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	for {
		err := f.mcast(g, to, iov)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		f.hub.room.Wait()
	}
}

func (f *fake) TryMcastJoined(g evs.Guarantee, iov ...[]byte) error {
	return f.TryMcastGroups(g, nil, iov...)
}

func (f *fake) TryMcastGroups(g evs.Guarantee, to []evs.Group, iov ...[]byte) error {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	return f.mcast(g, to, iov)
}

// groupIndex returns the index of the group to which a message is sent. It is 0 for the joined group.
func groupIndex(to []evs.Group) int {
	number := 1
	if to != nil {
		fmt.Sscanf(to[0].String(), "bench-%d", &number)
	}
	return number - 1
}

// mcast orders a message. The hub is locked.
func (f *fake) mcast(g evs.Guarantee, to []evs.Group, iov [][]byte) error {
	h := f.hub
	group := groupIndex(to)
	for _, other := range h.joined {
		if len(other.groups[group].queue) >= fakeQueue && !other.closed {
			return evs.ErrQueueFull
		}
	}
	f.number++
	h.n++
	e := evs.Event{Kind: evs.Deliver, Guarantee: g, Sender: evs.ProcessorID(f.host), Number: f.number}
	for _, part := range iov {
		e.Payload = append(e.Payload, part...)
	}
	for host, other := range h.joined {
		events := []evs.Event{e}
		if h.wrong != nil {
			events = h.wrong(host, h.n, e)
		}
		handle := other.groups[group]
		handle.queue = append(handle.queue, events...)
		select {
		case handle.ready <- struct{}{}:
		default:
		}
	}
	return nil
}

func (f *fake) Receive(ctx context.Context, buf []evs.Event) (int, error) {
	for {
		f.hub.mu.Lock()
		n := copy(buf, f.queue)
		f.queue = f.queue[n:]
		f.hub.room.Broadcast()
		f.hub.mu.Unlock()
		if n > 0 {
			return n, nil
		}
		select {
		case <-f.ready:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (f *fake) Poll(buf []evs.Event) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Microsecond)
	defer cancel()
	n, _ := f.Receive(ctx, buf)
	return n, nil
}

func (f *fake) Serve(ctx context.Context, each func([]evs.Event) error) error {
	buf := make([]evs.Event, 64)
	for {
		n, err := f.Receive(ctx, buf)
		if err != nil {
			return err
		}
		if err := each(buf[:n]); err != nil {
			return err
		}
	}
}

func (f *fake) Events(ctx context.Context) iter.Seq2[evs.Event, error] {
	return func(yield func(evs.Event, error) bool) {
		buf := make([]evs.Event, 1)
		for {
			_, err := f.Receive(ctx, buf)
			if !yield(buf[0], err) || err != nil {
				return
			}
		}
	}
}

func (f *fake) state() *worker.State {
	return &worker.State{GSO: "on", GRO: "off", Wait: "block", Datagram: 1472,
		Retransmits: uint64(f.host), SendCalls: 4, SentDatagrams: 100, ReceiveCalls: 10, ReceivedTrains: 20, ReceivedDatagrams: 200}
}

func (f *fake) Close() error {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	f.closed = true
	f.hub.room.Broadcast()
	return nil
}

// starter starts workers.
type starter func(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error)

// start starts a worker of the hub.
func (h *hub) start(name string, at hosts.Launcher, s *Scenario, command []string) (*hosts.Process, error) {
	return goroutine(h.open)(name, at, s, command)
}

// goroutine starts workers in this process, with a system of the test.
func goroutine(open func(context.Context, *worker.Assignment) (*worker.System, error)) starter {
	return func(name string, _ hosts.Launcher, _ *Scenario, _ []string) (*hosts.Process, error) {
		return hosts.Func(name, func(ctx context.Context, in io.Reader, out io.Writer) error {
			return worker.Work(ctx, in, out, open)
		}), nil
	}
}

// newTestBench runs scenarios on workers that start starts.
func newTestBench(start starter) *bench {
	b := newBench(Options{Plan: &Plan{Base: Default()}, Version: "test", Table: io.Discard})
	b.start, b.lead, b.stalled, b.grace = start, 10*time.Millisecond, time.Minute, time.Minute
	return b
}
