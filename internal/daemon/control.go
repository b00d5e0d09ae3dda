package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"syscall"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
)

// ErrAbsent means that no daemon listens on the socket, or that it has ended.
var ErrAbsent = errors.New("no daemon")

// Control is a connection to a daemon for queries and commands. It does not count as a
// client (max-clients). It is not safe for concurrent use.
//
// Its errors wrap ErrAbsent, evs.ErrDenied, evs.ErrVersion, evs.ErrDisconnected, or the
// error of the context. After the last one the connection cannot be used any more. All
// other errors have the daemon's text.
type Control struct {
	conn    ipcio.Conn
	address string
	answers *ipc.Buffer
	lastID  uint32
	end     error // result of WaitEnd if the connection ends now; each bye replaces it
}

// DialControl connects to the daemon that listens on a unix socket. Operators see the
// name in the list of clients.
func DialControl(ctx context.Context, address, name string) (*Control, error) {
	conn, err := ipcio.Dial(ctx, address)
	if err != nil {
		return nil, Explain(address, err)
	}
	c := &Control{conn: conn, address: address, answers: ipc.NewBuffer(ipc.MaxAnswerBytes), end: errStopKilled}
	hello := ipc.Hello{MinVersion: ipc.Version, MaxVersion: ipc.Version, Name: name}
	body, err := c.ask(ctx, &ipc.Request{Op: ipc.OpHello, Flags: ipc.FlagControl, Body: hello.AppendTo(nil)})
	var w ipc.Welcome
	if err == nil {
		if err = w.Parse(body); err == nil && w.Version != ipc.Version {
			err = fmt.Errorf("%w: the daemon speaks version %d, this program %d", evs.ErrVersion, w.Version, ipc.Version)
		}
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// Close closes the connection.
func (c *Control) Close() error { return c.conn.Close() }

// Query sends a query (see docs/ipc.md) and unmarshals the answer into the value that
// into points to.
func (c *Control) Query(ctx context.Context, what string, into any) error {
	body, err := c.ask(ctx, &ipc.Request{Op: ipc.OpQuery, Body: []byte(what)})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("parsing the daemon's answer to %q: %w", what, err)
	}
	return nil
}

// Command sends a command. The answer is JSON or empty.
func (c *Control) Command(ctx context.Context, text string) ([]byte, error) {
	return c.ask(ctx, &ipc.Request{Op: ipc.OpCommand, Body: []byte(text)})
}

// These are the results of a stop that has not confirmed the delivery of all messages.
var (
	errStopLost   = errors.New("the daemon has ended, but the last messages from or to its programs may be lost: see its log")
	errStopKilled = errors.New("the daemon was killed or has crashed before its stop was complete, so messages may be lost: see its log")
)

// WaitEnd waits until the daemon has ended. It returns an error unless the daemon has said that its stop has lost no message.
func (c *Control) WaitEnd(ctx context.Context) error {
	return c.withContext(ctx, func() error {
		for {
			a, err := c.readAnswer()
			switch {
			case err == nil:
			case !errors.Is(err, ErrAbsent):
				return err
			case a.Op != ipc.Bye: // A stopping daemon closes this connection after its other sockets.
				return c.end
			}
		}
	})
}

// resultOfStop returns what a bye with these flags says of a stop, if no other bye follows.
func resultOfStop(flags uint8) error {
	switch {
	case flags&ipc.MayHaveLost != 0:
		return errStopLost
	case flags&ipc.ResultFollows != 0:
		return errStopKilled
	}
	return nil
}

// ask sends a request and returns a copy of the answer's body.
func (c *Control) ask(ctx context.Context, r *ipc.Request) (body []byte, err error) {
	c.lastID++
	r.ID = c.lastID
	err = c.withContext(ctx, func() error {
		// If this fails, the daemon has closed the connection, and its bye tells why.
		c.conn.Write(ipc.AppendRequest(nil, r))
		for {
			a, err := c.readAnswer()
			if err != nil {
				return err
			}
			if a.ID == r.ID {
				body = append([]byte(nil), a.Body...)
				return answerError(&a)
			}
		}
	})
	return body, err
}

// withContext calls f and interrupts its reads and writes when ctx is done.
func (c *Control) withContext(ctx context.Context, f func() error) error {
	stop := context.AfterFunc(ctx, func() { c.conn.SetDeadline(time.Unix(1, 0)) })
	err := f()
	if !stop() {
		c.conn.Close() // the answer may still arrive
		return fmt.Errorf("the daemon at %s did not answer: %w", c.address, ctx.Err())
	}
	return err
}

// readAnswer reads an answer. It returns a bye as an error.
func (c *Control) readAnswer() (a ipc.Answer, err error) {
	a, err = c.answers.ReadAnswer(c.conn)
	if errors.Is(err, ipc.ErrLength) || errors.Is(err, ipc.ErrRecord) {
		return a, fmt.Errorf("the daemon at %s: %w", c.address, err)
	}
	if err != nil {
		return a, Explain(c.address, err)
	}
	if a.Op == ipc.Bye {
		c.end = resultOfStop(a.Flags)
		err = answerError(&a)
	}
	return a, err
}

// answerError returns the error that an answer reports, if any.
func answerError(a *ipc.Answer) error {
	var kind error
	switch a.Status {
	case ipc.StatusOK:
		return nil
	case ipc.StatusClosed:
		kind = ErrAbsent
	case ipc.StatusDenied:
		kind = evs.ErrDenied
	case ipc.StatusBadVersion:
		kind = evs.ErrVersion
	case ipc.StatusDisconnected:
		kind = evs.ErrDisconnected
	}
	switch {
	case kind != nil:
		return fmt.Errorf("%w: %s", kind, a.Body)
	case len(a.Body) == 0:
		return errors.New(a.Status.String())
	}
	return errors.New(string(a.Body))
}

// Explain wraps err in ErrAbsent if it means that no daemon listens at address or that it
// has ended. err is an error of evs.Dial, of a handle from it, or of a connection.
func Explain(address string, err error) error {
	has := func(kinds ...error) bool {
		for _, kind := range kinds {
			if errors.Is(err, kind) {
				return true
			}
		}
		return false
	}
	switch {
	case err == nil, has(ErrAbsent, evs.ErrDenied, evs.ErrVersion, evs.ErrSlow, evs.ErrDisconnected):
		return err
	case has(fs.ErrNotExist, syscall.ENOTDIR, syscall.ECONNREFUSED):
		return fmt.Errorf("%w listens at %s (%w)", ErrAbsent, address, errnoOf(err))
	case has(net.ErrClosed, io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE):
		return fmt.Errorf("%w any more at %s: %w", ErrAbsent, address, err)
	}
	return err
}

// errnoOf returns the system's error in err, without the text of the functions that
// passed it on.
func errnoOf(err error) error {
	if e := (syscall.Errno)(0); errors.As(err, &e) {
		return e
	}
	return err
}
