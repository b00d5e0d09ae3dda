package bubble

import (
	"net"
	"syscall"
	"time"

	"stampede/internal/ipc/ipcio"
)

// WrapListener implements ipcio.Wrapper.
func (p *poller) WrapListener(l *net.UnixListener) ipcio.Listener {
	return &listener{l, p.newRawConn(l)}
}

// WrapConn implements ipcio.Wrapper.
func (p *poller) WrapConn(c *net.UnixConn) ipcio.Conn { return &conn{c, p, p.newRawConn(c)} }

// listener waits in a poller, and so do its connections. One goroutine at a time may accept.
type listener struct {
	ipcio.Listener
	raw *rawConn
}

func (l *listener) Close() error { defer l.raw.interrupt(); return l.Listener.Close() }

func (l *listener) Accept() (net.Conn, error) {
	if err := l.raw.await(reading); err != nil {
		return nil, err
	}
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.raw.poller.WrapConn(c.(*net.UnixConn)), nil
}

// conn waits in a poller. One goroutine at a time may read, and one may write.
type conn struct {
	ipcio.Conn
	ipcio.Wrapper
	raw *rawConn
}

func (c *conn) SyscallConn() (syscall.RawConn, error) { return c.raw, nil }

func (c *conn) SetDeadline(t time.Time) error      { return c.raw.setDeadline(t, reading, writing) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.raw.setDeadline(t, reading) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.raw.setDeadline(t, writing) }

func (c *conn) Close() error               { defer c.raw.interrupt(); return c.Conn.Close() }
func (c *conn) CloseRead() error           { defer c.raw.interrupt(); return c.Conn.CloseRead() }
func (c *conn) CloseWrite() error          { defer c.raw.interrupt(); return c.Conn.CloseWrite() }
func (c *conn) SetWriteBuffer(n int) error { defer c.raw.interrupt(); return c.Conn.SetWriteBuffer(n) }

func (c *conn) Read(b []byte) (int, error) { return ipcio.NewWaitingReader(c.raw).Read(b) }

func (c *conn) Write(b []byte) (written int, err error) {
	for w := ipcio.NewWriter(c.raw); written < len(b) && err == nil; {
		var n int
		if n, err = w.Write(b[written:]); err == syscall.EAGAIN {
			err = w.Wait()
		}
		written += n
	}
	return written, err
}

func (c *conn) ReadMsgUnix(b, oob []byte) (n, oobn, flags int, from *net.UnixAddr, err error) {
	if err := c.raw.await(reading); err != nil {
		return 0, 0, 0, nil, err
	}
	defer c.raw.poller.notify()
	return c.Conn.ReadMsgUnix(b, oob)
}

func (c *conn) WriteMsgUnix(b, oob []byte, to *net.UnixAddr) (n, oobn int, err error) {
	if err := c.raw.await(writing); err != nil {
		return 0, 0, err
	}
	defer c.raw.poller.notify()
	return c.Conn.WriteMsgUnix(b, oob, to)
}
