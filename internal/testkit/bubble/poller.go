package bubble

import (
	"cmp"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// pollInterval bounds how late the poller notices what no wrapped socket has caused, such as the closing of a
// duplicate descriptor.
const pollInterval = 100 * time.Millisecond

// poller takes the place of the runtime's network poller, in which a waiting goroutine would stop simulated time.
// The kernel delivers the bytes of a unix socket during the write. So it is enough to poll after each call, without
// blocking, and goroutines can wait on channels.
type poller struct {
	changed, stopped chan struct{}

	mu      sync.Mutex
	waiters []waiter
}

type direction int

const (
	reading direction = iota
	writing
)

// waiter is a call that waits for a socket.
type waiter struct {
	fd        uintptr
	direction direction
	ready     chan struct{}
}

func startPoller() *poller {
	p := &poller{changed: make(chan struct{}, 1), stopped: make(chan struct{})}
	go p.run()
	return p
}

func (p *poller) stop() { close(p.stopped) }

func (p *poller) run() {
	for tick := time.Tick(pollInterval); ; {
		select {
		case <-p.changed:
		case <-tick:
		case <-p.stopped:
			return
		}
		p.mu.Lock()
		for _, i := range slices.Backward(poll(p.waiters...)) {
			close(p.waiters[i].ready)
			p.waiters = slices.Delete(p.waiters, i, i+1)
		}
		p.mu.Unlock()
	}
}

// notify makes the poller look at all sockets before time passes.
func (p *poller) notify() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// add returns a channel that is closed when a descriptor is ready.
func (p *poller) add(fd uintptr, d direction) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	ready := make(chan struct{})
	p.waiters = append(p.waiters, waiter{fd, d, ready})
	p.notify()
	return ready
}

// rawConn is a syscall.RawConn that waits in a poller.
type rawConn struct {
	syscall.RawConn
	poller *poller

	mu          sync.Mutex
	deadlines   [2]time.Time  // deadlines for reading and for writing, indexed by direction
	interrupted chan struct{} // closed and replaced when waiting calls must check again
}

func (p *poller) newRawConn(c syscall.Conn) *rawConn {
	raw, _ := c.SyscallConn() // fails only for a nil connection
	p.notify()                // a listener may have a new connection
	return &rawConn{RawConn: raw, poller: p, interrupted: make(chan struct{})}
}

func (c *rawConn) Read(try func(uintptr) bool) error  { return c.retry(reading, try) }
func (c *rawConn) Write(try func(uintptr) bool) error { return c.retry(writing, try) }

// await returns when the next call in a direction will not block.
func (c *rawConn) await(d direction) error {
	return c.retry(d, func(fd uintptr) bool { return poll(waiter{fd: fd, direction: d}) != nil })
}

// retry calls try until it returns true, the deadline passes or the socket is closed.
func (c *rawConn) retry(d direction, try func(uintptr) bool) error {
	defer c.poller.notify()
	for {
		c.mu.Lock()
		deadline, interrupted := c.deadlines[d], c.interrupted
		c.mu.Unlock()
		var late <-chan time.Time
		if !deadline.IsZero() {
			if time.Until(deadline) <= 0 {
				return cmp.Or(c.errIfClosed(), os.ErrDeadlineExceeded)
			}
			late = time.After(time.Until(deadline))
		}
		var ready <-chan struct{}
		err := c.Control(func(fd uintptr) {
			if !try(fd) {
				ready = c.poller.add(fd, d)
			}
		})
		if ready == nil {
			return err
		}
		select {
		case <-ready:
		case <-interrupted:
		case <-late:
		}
	}
}

func (c *rawConn) setDeadline(t time.Time, directions ...direction) error {
	defer c.interrupt()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range directions {
		c.deadlines[d] = t
	}
	return c.errIfClosed()
}

func (c *rawConn) errIfClosed() error { return c.Control(func(uintptr) {}) }

// interrupt makes the calls that wait for this socket or its peer check again.
func (c *rawConn) interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.interrupted)
	c.interrupted = make(chan struct{})
	c.poller.notify()
}
