package evs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stampede/internal/daemon/ipc"
	"stampede/internal/daemon/ipcio"
)

// DefaultSocket is the socket of the daemon that serves all users of a machine.
const DefaultSocket = "/run/stampede/stampede.sock"

// Dial opens a handle at the processor of a daemon (`stampede daemon`) on this machine.
// It is used like a handle from Processor.Handle; the methods of Handle say what differs.
//
// The address is the path of the daemon's unix socket. If it is empty, Dial takes the
// first of $STAMPEDE_SOCKET, the socket of this user's own daemon (`stampede daemon
// --dev`) if that runs, and DefaultSocket.
//
// Dial blocks until the daemon has answered, or ctx ends. Its error wraps
// fs.ErrNotExist if there is no socket at the address, syscall.ECONNREFUSED if no daemon
// listens on it, ErrClosed if the daemon ends before it has answered, ErrDenied if this
// user may not use it, or ErrVersion. While a daemon restarts, each of the first three can
// occur: dial again a little later.
//
// When the daemon ends, all calls return an error that wraps ErrClosed: receiving ones
// after the last event that has come. Then close the handle and dial again. If the daemon
// has ended this connection only, the error wraps ErrSlow or ErrDisconnected, too.
func Dial(ctx context.Context, address string, o HandleOptions) (*Handle, error) {
	if address == "" {
		address = ipcio.FindDaemon(DefaultSocket)
	}
	if o.QueueBytes < 0 {
		return nil, invalid("HandleOptions.QueueBytes", "%d is negative; 0 stands for the default", o.QueueBytes)
	}
	if o.WhenFull > OverflowDisconnect {
		return nil, invalid("HandleOptions.WhenFull", "%d is not valid: use OverflowDefault, OverflowBlock or OverflowDisconnect", o.WhenFull)
	}
	var d net.Dialer
	s, err := d.DialContext(ctx, "unix", address)
	for errors.Is(err, syscall.EAGAIN) { // more programs are connecting than the system lets wait
		time.Sleep(time.Millisecond)
		s, err = d.DialContext(ctx, "unix", address)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("evs: no daemon listens at %s: start one, for instance with stampede daemon --dev: %w", address, err)
	}
	if err != nil {
		return nil, fmt.Errorf("evs: daemon: %w", err)
	}
	c := &conn{requests: s.(*net.UnixConn), changes: o.GroupChanges}
	stop := context.AfterFunc(ctx, func() { s.SetDeadline(past) }) // a daemon may never answer
	err = c.greet(&o)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		c.discard()
		return nil, err
	}
	return c.open(&o)
}

func programName() string { return filepath.Base(os.Args[0]) }

// past is a deadline that ends a read or a write at once.
var past = time.Unix(1, 0)

// conn is a connection to a daemon, the backend of handles from Dial. It has two sockets:
// one for requests and their answers, one for events. docs/ipc.md describes both.
//
// If the daemon grants them, requests and events travel through rings in shared memory, and
// the sockets only wake a side that sleeps. See outgoing and incoming.
type conn struct {
	state
	processor Member
	changes   bool // whether the handle receives events for joins and leaves in its groups (HandleOptions.GroupChanges)
	welcome   ipc.Welcome
	requests  *net.UnixConn
	events    *net.UnixConn

	rawRequests, rawEvents syscall.RawConn

	outgoing outgoing
	incoming incoming
	answers  *ipc.Buffer
	serving  atomic.Bool
	polling  sync.Mutex
	polled   atomic.Pointer[pollset] // epoll descriptor that Handle.SyscallConn returns; nil until its first call

	ended    chan struct{} // closed when the connection has ended, so that no more answers come from the daemon
	cause    error         // reason why the connection to the daemon has ended; set before the channel ended is closed
	taken    uint64        // number of unconfirmed sends known to have reached the daemon; MaxUint64 if Close has stopped waiting for it
	finished chan struct{} // closed when the goroutine that writes requests to the daemon has returned
}

// greet sends the hello and reads the welcome.
func (c *conn) greet(o *HandleOptions) error {
	name := cmp.Or(o.Name, programName())
	hello := ipc.Hello{MinVersion: ipc.Version, MaxVersion: ipc.Version, QueueBytes: uint64(o.QueueBytes), Name: name[:min(len(name), ipc.MaxName)]}
	r := ipc.Request{Op: ipc.OpHello}
	if o.WhenFull == OverflowBlock {
		r.Flags |= ipc.FlagHold
	}
	if o.AllGroups {
		r.Flags |= ipc.FlagAllGroups
	}
	if o.GroupChanges {
		r.Flags |= ipc.FlagGroupChanges
	}
	if canShare && !o.SocketOnly {
		r.Flags |= ipc.FlagEventRing | ipc.FlagRequestRing
	}
	// A daemon that refuses this program may have closed the socket already. Its answer
	// has the reason.
	c.requests.Write(ipc.AppendRequest(nil, &r, hello.AppendTo(nil)))
	c.answers = ipc.NewBuffer(ipc.MaxAnswerBytes)
	g := &greeting{c: c}
	a, err := c.answers.ReadAnswer(g)
	if err != nil {
		return answerError(err)
	}
	if a.Op == ipc.Bye || a.Status != ipc.StatusOK {
		return daemonError(a.Status, a.Body)
	}
	w := &c.welcome
	if err := w.Parse(a.Body); err != nil {
		return fmt.Errorf("evs: daemon: %w", err)
	}
	if w.Version != ipc.Version {
		return fmt.Errorf("%w: %d, this program %d", ErrVersion, w.Version, ipc.Version)
	}
	if g.err != nil {
		return fmt.Errorf("evs: daemon: cannot map its rings (HandleOptions.SocketOnly does without): %w", g.err)
	}
	if w.MaxMessageBytes > math.MaxInt32 || c.events == nil ||
		(a.Flags&ipc.HasRequestRing != 0) != (c.outgoing.ring != nil) || (a.Flags&ipc.HasEventRing != 0) != (c.incoming.ring != nil) {
		return fmt.Errorf("%w: its welcome is incomplete", ErrVersion)
	}
	return nil
}

// greeting reads the request socket until the welcome is there. Two files may come with
// it: the event socket, then the shared memory.
type greeting struct {
	c     *conn
	files int   // number of file descriptors that the daemon has passed during the handshake so far
	err   error // error from mapping the memory that is shared with the daemon; nil if there was none
}

func (g *greeting) Read(b []byte) (int, error) {
	n, files, err := ipcio.ReadWithFiles(g.c.requests, b)
	for _, f := range files {
		g.files++
		if g.files == 2 {
			g.err = g.c.mapRings(f)
		}
		if g.files == 1 && err == nil {
			g.c.events, err = connOf(f)
		}
		f.Close()
	}
	return n, err
}

// connOf returns the connection for a file.
func connOf(f *os.File) (*net.UnixConn, error) {
	c, err := net.FileConn(f) // a duplicate
	if err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		c.Close()
		return nil, errors.New("the event socket is not a unix socket")
	}
	return u, nil
}

// open starts the goroutines of a connection that the daemon has accepted.
func (c *conn) open(o *HandleOptions) (*Handle, error) {
	c.id, c.processor = c.welcome.Origin, memberOf(c.welcome.Self)
	c.filter.Store(newFilter(o.AllGroups, nil))
	var err error
	if c.rawRequests, err = c.requests.SyscallConn(); err == nil {
		c.rawEvents, err = c.events.SyscallConn()
	}
	if err != nil {
		c.discard()
		return nil, fmt.Errorf("evs: daemon: %w", err)
	}
	c.ended, c.finished = make(chan struct{}), make(chan struct{})
	c.outgoing.init(c.rawRequests)
	c.incoming.init(c)
	go c.readAnswers()
	if c.outgoing.ring != nil {
		go c.writeRing()
	} else {
		go c.write()
	}
	return &Handle{state: &c.state, backend: c}, nil
}

// discard closes a connection that was not opened.
func (c *conn) discard() {
	c.requests.Close()
	if c.events != nil {
		c.events.Close()
	}
	if r := c.outgoing.ring; r != nil {
		r.memory.Close()
	}
	if r := c.incoming.ring; r != nil {
		r.close()
	}
}

// readAnswers passes answers to the goroutines that wait for them, until the connection
// ends.
func (c *conn) readAnswers() {
	var err error = endError{c.nextAnswers()}
	if c.closed.Load() {
		err = ErrClosed
	}
	c.cause = err
	c.outgoing.fail(err) // first: once Receive has reported the end, sends must fail, too
	close(c.ended)
	c.requests.Close()
}

func (c *conn) nextAnswers() error {
	for socket := ipcio.NewWaitingReader(c.rawRequests); ; {
		a, err := c.answers.ReadAnswer(socket)
		if err == nil && a.Op == ipc.Bye {
			c.taken = a.Number
		}
		switch {
		case os.IsTimeout(err): // close does not wait any longer. A daemon that still runs takes what is in the socket.
			c.taken = math.MaxUint64
			return err
		case err != nil:
			return answerError(err)
		case a.Op == ipc.Bye && a.Status == ipc.StatusClosed:
			if text := string(a.Body); text != "" && text != "the daemon has ended" {
				return fmt.Errorf("%w: %s", errDaemonEnded, strings.TrimPrefix(text, "evs: "))
			}
			return errDaemonEnded
		case a.Op == ipc.Bye:
			return daemonError(a.Status, a.Body)
		case a.Op == ipc.Room:
			c.outgoing.wakeWriter()
			continue
		}
		c.taken = max(c.taken, c.outgoing.answer(&a))
	}
}

var errDaemonEnded error = endError{errors.New("evs: the daemon has ended")}

// answerError returns the handle's error for one from reading an answer.
func answerError(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET):
		return errDaemonEnded
	}
	return fmt.Errorf("evs: daemon: %w", err)
}

// hasEnded reports whether the request socket has ended.
func (c *conn) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// gone returns the reason for the end of the connection.
func (c *conn) gone() error {
	if c.closed.Load() {
		return ErrClosed
	}
	select {
	case <-c.ended:
		return c.cause
	case <-time.After(10 * time.Second):
		return ErrClosed // the daemon has closed one socket only
	}
}

// errUntaken is the error of Close if the daemon may not have all messages that were sent.
var errUntaken error = endError{errors.New("evs: messages may be lost: the daemon has ended or hangs, and has not confirmed all of them")}

// close sends what was accepted, and ends its direction of the request socket. The daemon then answers how many messages it
// has taken. If it has ended before, it has already said so, or it was killed.
func (c *conn) close() error {
	c.outgoing.close()
	deadline := time.Now().Add(time.Second)
	c.requests.SetWriteDeadline(deadline)
	select {
	case <-c.finished:
	case <-time.After(time.Until(deadline)):
		c.requests.Close() // also ends a wait for room in the ring
		<-c.finished
	}
	c.requests.CloseWrite()
	c.events.Close() // the daemon may wait for this program to receive
	var err error
	if n := c.outgoing.unconfirmed; n > 0 {
		c.requests.SetReadDeadline(deadline)
		if <-c.ended; c.taken < n {
			err = errUntaken
		}
	}
	c.requests.Close()
	if r := c.incoming.ring; r != nil && !r.used.Swap(true) {
		r.close()
	} else if r != nil {
		// A receiving call may be reading it. The next one frees it, or the garbage collector if there is none.
		runtime.AddCleanup(c, func(close func()) { close() }, r.close)
	}
	c.incoming.mu.Lock()
	c.incoming.unwatch() // a receiving call does this itself, but there may be none
	c.incoming.mu.Unlock()
	c.updatePollset() // a program that polls then receives ErrClosed
	return err
}

func (c *conn) self() Member { return c.processor }

func (c *conn) maxMessageBytes() int { return int(c.welcome.MaxMessageBytes) }

func (c *conn) stats() HandleStats {
	return HandleStats{Events: c.received.Load(), Batches: c.batches.Load(), Waits: c.waits.Load(), Bytes: int(c.incoming.pending.Load())}
}

// join tells the daemon which groups are new, and which ones the handle has left.
func (c *conn) join(ctx context.Context, next *filter) error {
	before := c.filter.Load()
	c.filter.Store(next) // without GroupChanges, messages to groups that were left are dropped here from now on
	if left := without(before, next); len(left) > 0 {
		if err := c.ask(ctx, &ipc.Request{Op: ipc.OpLeave, Groups: toWire(left)}); err != nil {
			return err
		}
	}
	if joined := without(next, before); len(joined) > 0 {
		answer, err := c.outgoing.request(ctx, &ipc.Request{Op: ipc.OpJoin, Groups: toWire(joined)})
		if err == nil {
			if _, err = c.outgoing.await(ctx, answer); err != nil && ctx.Err() != nil { // the daemon may still do it
				c.outgoing.request(ctx, &ipc.Request{Op: ipc.OpLeave, Groups: toWire(joined)})
			}
		}
		if err != nil {
			c.filter.Store(before)
			return err
		}
	}
	return nil
}

// without returns the groups of f that are not in other.
func without(f, other *filter) (list []Group) {
	for _, g := range f.list {
		if _, ok := other.groups[g]; !ok {
			list = append(list, g)
		}
	}
	return list
}

func (c *conn) flush(ctx context.Context) error { return c.ask(ctx, &ipc.Request{Op: ipc.OpFlush}) }

// ask sends a request and waits for its answer.
func (c *conn) ask(ctx context.Context, r *ipc.Request) error {
	answer, err := c.outgoing.request(ctx, r)
	if err == nil {
		_, err = c.outgoing.await(ctx, answer)
	}
	return err
}

func (c *conn) mcast(ctx context.Context, o options, g Guarantee, to []Group, parts [][]byte) (uint64, error) {
	r := ipc.Request{Op: ipc.OpMcast, Guarantee: uint8(g.wire()), Groups: toWire(to)}
	if o.confirm {
		r.Flags = ipc.FlagConfirm
	}
	return c.send(ctx, o.wait, &r, parts)
}

// mcastZeroCopy has the daemon send from its own copy of the message.
func (c *conn) mcastZeroCopy(ctx context.Context, g Guarantee, to []Group, parts [][]byte) (uint64, error) {
	return c.send(ctx, true, &ipc.Request{Op: ipc.OpMcast, Flags: ipc.FlagConfirm | ipc.FlagLend, Guarantee: uint8(g.wire()), Groups: toWire(to)}, parts)
}

// send checks a message and sends it. It returns the message's number if r asks for a
// confirmation.
func (c *conn) send(ctx context.Context, wait bool, r *ipc.Request, parts [][]byte) (number uint64, err error) {
	size := 0
	for _, b := range parts {
		size += len(b)
	}
	switch {
	case r.Guarantee > uint8(Safe.wire()):
		return 0, ErrGuarantee
	case len(r.Groups) > int(c.welcome.MaxGroups):
		return 0, tooManyGroups("message", len(r.Groups), int(c.welcome.MaxGroups))
	case size > int(c.welcome.MaxMessageBytes):
		return 0, tooLarge(parts, int(c.welcome.MaxMessageBytes))
	case r.Flags&ipc.FlagConfirm != 0 && ctx.Err() != nil: // the answer would not be waited for
		return 0, ctx.Err()
	}
	answer, err := c.outgoing.mcast(ctx, wait, r, parts, ipc.RequestSize(len(r.Groups), size))
	if answer == nil || err != nil {
		return 0, err
	}
	return c.outgoing.await(ctx, answer)
}

// daemonError returns the error for the status of an answer.
func daemonError(s ipc.Status, text []byte) error {
	err := statusErrors[s]
	if err != nil { // the daemon may have the same error, perhaps with more words
		text = bytes.TrimPrefix(bytes.TrimPrefix(text, []byte(err.Error())), []byte(": "))
	}
	switch {
	case s == ipc.StatusOK:
		return nil
	case err == nil:
		return fmt.Errorf("evs: daemon: %v: %s", s, text)
	case len(text) == 0:
		return err
	}
	return fmt.Errorf("%w: %s", err, text)
}

var statusErrors = map[ipc.Status]error{
	ipc.StatusQueueFull:     ErrQueueFull,
	ipc.StatusTooLarge:      ErrTooLarge,
	ipc.StatusNotJoined:     ErrNotJoined,
	ipc.StatusTooManyGroups: ErrTooManyGroups,
	ipc.StatusBadGuarantee:  ErrGuarantee,
	ipc.StatusClosed:        ErrClosed,
	ipc.StatusSlow:          ErrSlow,
	ipc.StatusDenied:        ErrDenied,
	ipc.StatusBadVersion:    ErrVersion,
	ipc.StatusWouldBlock:    ErrWouldBlock,

	ipc.StatusDisconnected: ErrDisconnected,
}
