// Package client uses a replicated service from outside its cluster, through the ports that its replicas serve.
//
// A [Client] sends commands: [Client.Call] waits for the result, and [Client.Send] keeps thousands in flight. The
// service applies each once and in the order of their numbers, also when the serving replica fails: the Client then moves
// to another one. Send numbers its command at once. A Call that fails may have taken no number, and is then never applied.
// A [Reader] queries the state without a command. [Follow] receives the events that the service emits, without gaps or
// duplicates.
//
// The package needs neither the cluster's key nor package evs. docs/port.md specifies the protocol.
package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"stampede/internal/replication/admission"
	"stampede/internal/replication/port"
)

// Window is the most commands of a Client whose results have not arrived, or were not yet taken from Results.
const Window = port.Window

const (
	// maxUnansweredBytes is the size of the unanswered commands at which Send blocks.
	maxUnansweredBytes = 16 << 20
	// Without further commands, results are acknowledged after ackBytes of them, or after ackHeartbeats, which is a second.
	ackBytes      = 1 << 20
	ackHeartbeats = 20
	// closeTimeout is how long Close waits for a connection that takes no more bytes.
	closeTimeout = 100 * time.Millisecond
	// drainTimeout is how long Close waits for results. Docker kills a program ten seconds after SIGTERM.
	drainTimeout = 5 * time.Second
)

// Session identifies the commands of one Client. A program that stores it before sending can learn from Retire, after a crash, which
// commands were applied. Whoever knows the secret can send commands in the session.
type Session struct {
	History string   `json:"history"`
	ID      uint64   `json:"id"`
	Secret  [16]byte `json:"secret"`
}

// Result is what the machine returned for the command with a number. The caller may keep Data, but that keeps up to 64 KiB
// of other results in memory.
type Result struct {
	Number uint64
	Data   []byte
}

// Client is a session with a service. Any goroutine may call its methods. Keep a Client for long: a service remembers only the 10,000
// sessions that were used last, including those of closed Clients, so many short ones evict the idle ones.
type Client struct {
	// One goroutine connects and reads, and each connection has one that writes. Both handle all that has collected with one system
	// call, and neither waits for more.

	began   time.Time
	dialer  *dialer
	welcome port.Welcome // answer to the first connection's handshake, which identifies the session
	stop    context.CancelFunc
	running sync.WaitGroup
	unused  sync.Pool // holds *pendingCall values for reuse; not global, because package synctest forbids sharing channels between tests

	mu                  sync.Mutex
	sent, received      uint64                        // sequence numbers of the last command accepted, and of the last result received
	lastOfSend          uint64                        // number of the last command of Send, for which no caller may be waiting
	closing             bool                          // whether Close was called, so that no more commands are accepted
	queued, taken       uint64                        // number of results that were put into the field results, and that Receive has returned
	held                admission.Queue[*pendingCall] // calls without a number
	searching           bool                          // whether the Client has no connection
	calls               []*pendingCall                // unanswered commands of Call, oldest first
	unanswered          bytes.Buffer                  // encoded commands that have no result yet, kept to resend after a reconnect
	written             int                           // bytes of the unanswered commands that were already handed to the present connection
	acked               uint64                        // sequence number of the last result that was acknowledged to the replica
	unacked             int                           // bytes of unacknowledged results, raised by heartbeats as time passes; reaching ackBytes forces an ack
	results             [Window]Result                // ring of the results of Send that the program has not taken yet
	err                 error                         // reason why the session has ended; nil while it is open
	room, arrived, work sync.Cond                     // conditions that wake a blocked Send, a blocked Receive, and the writing goroutine
}

// Connect opens a session. It tries the addresses until one answers, the replicas refuse, or ctx ends. The Client outlives ctx.
func Connect(ctx context.Context, o Options) (*Client, error) {
	d, err := newDialer(o)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	conn, err := d.connect(ctx, port.Hello{Purpose: port.Commands})
	if err != nil {
		return nil, err
	}
	c := &Client{began: began, dialer: d, welcome: conn.welcome}
	c.held.NoteAnswer(c.now(), new(admission.Ticket[*pendingCall])) // Opening the session was a command, too.
	c.unused.New = func() any { return &pendingCall{result: make(chan []byte, 1)} }
	c.room.L, c.arrived.L, c.work.L = &c.mu, &c.mu, &c.mu
	ctx, c.stop = context.WithCancel(context.WithoutCancel(ctx))
	c.running.Go(func() { c.end(c.run(ctx, conn)) })
	return c, nil
}

// Session returns the session, which never changes.
func (c *Client) Session() Session {
	return Session{formatHistory(c.welcome.History), c.welcome.Session.ID, c.welcome.Session.Secret}
}

// Send copies a command, and returns its number: 1, 2, 3, and so on. It does not wait for the network. It blocks while Window results
// were not taken from Results, or 16 MiB of commands are unanswered. If it returns an error, the command is not sent and uses no number.
func (c *Client) Send(ctx context.Context, command []byte) (number uint64, err error) {
	if err := c.checkLength(command); err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if err := c.awaitRoom(ctx); err != nil {
			return 0, err
		}
		c.sendEarlierCalls()
		if c.hasRoom() {
			c.lastOfSend = c.enqueue(command)
			return c.lastOfSend, nil
		}
	}
}

// awaitRoom blocks until the session takes a new command, and fails once Close was called. The caller holds c.mu.
func (c *Client) awaitRoom(ctx context.Context) error {
	err := c.wait(ctx, &c.room, func() bool { return c.closing || c.hasRoom() })
	if err == nil && c.closing {
		return cmp.Or(c.err, ErrClosed)
	}
	return err
}

func (c *Client) checkLength(command []byte) error {
	if uint64(len(command)) > uint64(c.welcome.MaxCommand) {
		return fmt.Errorf("%w: it has %d bytes, and can have %d; see Limits.MaxMessageBytes of the processors", ErrTooLarge, len(command), c.welcome.MaxCommand)
	}
	return nil
}

// hasRoom reports whether the session takes another command. The caller holds c.mu.
func (c *Client) hasRoom() bool {
	return c.err == nil && c.sent-c.received+c.queued-c.taken < Window && c.unanswered.Len() < maxUnansweredBytes
}

// enqueue copies a command for the connection, and returns its number. The caller holds c.mu.
func (c *Client) enqueue(command []byte) (number uint64) {
	c.sent++
	c.unanswered.Grow(4 + port.NumberedOverhead + len(command))
	c.unanswered.Write(port.AppendNumbered(c.unanswered.AvailableBuffer(), port.TypeCommand, c.sent, command))
	c.work.Signal()
	return c.sent
}

// Results returns the results of Send in the order of their commands, and waits for further ones. Each result is returned once, so a loop may
// be left and begun again. Its body may call Send.
//
// An error is the last item. That of ctx leaves the session as it is. Any other has ended the session, and the commands without a
// result may or may not have been applied.
func (c *Client) Results(ctx context.Context) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		for {
			if result, err := c.Receive(ctx); !yield(result, err) || err != nil {
				return
			}
		}
	}
}

// Receive waits for the next result, like one turn of a loop over Results.
func (c *Client) Receive(ctx context.Context) (Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.wait(ctx, &c.arrived, func() bool { return c.taken < c.queued }); err != nil {
		return Result{}, err
	}
	result := c.results[c.taken%Window]
	c.results[c.taken%Window] = Result{}
	c.taken++
	c.admit()
	c.room.Broadcast()
	return result, nil
}

// wait blocks until done reports true, or ctx or the session ends. The caller holds c.mu.
func (c *Client) wait(ctx context.Context, cond *sync.Cond, done func() bool) error {
	for {
		switch {
		case ctx.Err() != nil:
			return c.dialer.withProblem(ctx.Err())
		case done():
			return nil
		case c.err != nil:
			return c.err
		}
		stop := context.AfterFunc(ctx, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			cond.Broadcast()
		})
		cond.Wait()
		stop()
	}
}

// Close makes Send and Call fail, waits up to five seconds for the results of the commands that Send has accepted, and ends
// the Client. Nil means that all of them have taken effect. After an error, those without a result may still be applied:
// Retire prevents that, and tells which were. The results need not be received, but they still can be.
func (c *Client) Close() error {
	err := c.drain()
	c.end(ErrClosed)
	c.running.Wait()
	c.dialer.running.Wait()
	return err
}

// drain refuses new commands, and waits for the results of those that Send has accepted.
func (c *Client) drain() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing = true
	c.room.Broadcast()
	isAnswered := func() bool { return c.received >= c.lastOfSend }
	if err := c.wait(ctx, &c.arrived, isAnswered); !isAnswered() {
		return fmt.Errorf("client: the commands %d to %d have no result, and may be lost: %w", c.received+1, c.lastOfSend, err)
	}
	return nil
}

func (c *Client) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
	}
	for _, call := range append(c.calls, c.held.Clear()...) {
		close(call.result)
	}
	c.calls = nil
	c.stop()
	c.work.Signal()
	c.room.Broadcast()
	c.arrived.Broadcast()
}

// run uses one connection after another, and returns why the session has ended.
func (c *Client) run(ctx context.Context, conn *conn) error {
	for {
		err := c.use(ctx, conn)
		if code := codeOf(err); code > port.Unavailable {
			return fmt.Errorf("%w: %v", errorOfCode[code], err)
		}
		conn, err = c.dialer.connect(ctx, port.Hello{Purpose: port.Commands, History: c.welcome.History, Session: c.welcome.Session, Number: c.received})
		if err != nil {
			return err
		}
	}
}

// use writes to a connection and reads from it, until it fails or ctx ends. Then it closes the connection.
func (c *Client) use(ctx context.Context, conn *conn) error {
	closed, written := false, make(chan struct{})
	go func() {
		defer close(written)
		c.write(conn, &closed)
	}()
	conn.detach()
	conn.detach = context.AfterFunc(ctx, func() {
		select {
		case <-written: // with the last acknowledgement
		case <-time.After(closeTimeout):
		}
		port.Close(conn.Conn)
	})
	err := c.read(conn)
	conn.close()
	c.mu.Lock()
	closed, c.written = true, 0
	c.searching = true
	c.work.Signal()
	c.mu.Unlock()
	<-written
	return err
}

// write sends acknowledgements and the unanswered commands, until a write fails, the Client ends, or *closed, which c.mu
// guards, is set.
func (c *Client) write(conn *conn, closed *bool) {
	var b []byte
	for last := false; !last; {
		c.mu.Lock()
		for !*closed && c.err == nil && c.written == c.unanswered.Len() && c.unacked < ackBytes {
			c.work.Wait()
		}
		if *closed {
			c.mu.Unlock()
			return
		}
		if b = b[:0]; c.acked < c.received {
			c.acked, c.unacked = c.received, 0
			b = port.AppendNumbered(b, port.TypeAck, c.acked, nil)
		}
		if last = c.err != nil; !last {
			b = append(b, c.unanswered.Bytes()[c.written:]...)
			c.written = c.unanswered.Len()
		}
		c.mu.Unlock()
		if _, err := conn.Write(b); err != nil {
			return // the reader fails too, after the frames that have arrived
		}
	}
}

// read receives results until the connection fails.
func (c *Client) read(conn *conn) error {
	for {
		c.mu.Lock()
		before := c.received
		err := c.receive(&conn.frames)
		c.searching = err != nil
		c.admit()
		if c.unacked >= ackBytes {
			c.work.Signal()
		}
		c.mu.Unlock()
		if c.received > before {
			c.arrived.Broadcast()
			c.room.Broadcast()
		}
		if err == nil {
			err = conn.frames.Fill()
		}
		if err != nil {
			return err
		}
	}
}

// receive handles the buffered frames. The caller holds c.mu.
func (c *Client) receive(frames *port.Reader) error {
	now := c.now()
	for {
		f, ok, err := frames.Next(port.MaxFrame)
		switch {
		case !ok:
			return err
		case f.Type == port.TypeError:
			return f.Err()
		case f.Type == port.TypeHeartbeat && c.acked < c.received:
			c.unacked += ackBytes / ackHeartbeats
		case f.Type == port.TypeResult:
			if f.Number() != c.received+1 || c.written == 0 {
				return port.Errorf(port.Invalid, "the server sent result %d after %d, with %d commands sent", f.Number(), c.received, c.sent)
			}
			c.received++
			c.deliver(now, Result{c.received, f.Body()})
			c.written -= len(c.unanswered.Next(port.FrameBytes(c.unanswered.Bytes())))
			c.unacked += len(f.Body())
		}
	}
}

// deliver gives a result to its Call, or queues it for Receive. The caller holds c.mu.
func (c *Client) deliver(now int64, r Result) {
	switch {
	case c.err != nil: // closed
	case len(c.calls) > 0 && c.calls[0].number == r.Number:
		c.held.NoteAnswer(now, &c.calls[0].ticket)
		c.calls[0].result <- r.Data // From here on, the caller may reuse the call.
		c.calls[0] = nil
		c.calls = c.calls[1:]
	default:
		c.results[c.queued%Window] = r
		c.queued++
	}
}

// Retire closes a session for good, and returns the number of its last command that was applied. No later one will be. A program calls
// it for the Session of its predecessor, and then opens its own. Retire can be repeated, until the service evicts the session.
//
// Compare the number with those that Send and CallNumbered have returned. Do not count calls, because one that fails may take no number.
func Retire(ctx context.Context, o Options, s Session) (last uint64, err error) {
	d, err := newDialer(o)
	if err != nil {
		return 0, err
	}
	history, err := parseHistory(s.History)
	if err != nil {
		return 0, err
	}
	conn, err := d.connect(ctx, port.Hello{Purpose: port.Retire, History: history, Session: port.Session{ID: s.ID, Secret: s.Secret}})
	if err != nil {
		return 0, err
	}
	conn.close()
	return conn.welcome.Last, nil
}
