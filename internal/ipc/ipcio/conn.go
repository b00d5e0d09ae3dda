package ipcio

import (
	"context"
	"net"
	"os"
	"syscall"
)

// Conn is a unix stream socket: a *net.UnixConn, unless a Wrapper has made it.
type Conn interface {
	net.Conn
	syscall.Conn
	CloseRead() error
	CloseWrite() error
	SetWriteBuffer(bytes int) error
	File() (*os.File, error)
	ReadMsgUnix(b, oob []byte) (n, oobn, flags int, from *net.UnixAddr, err error)
	WriteMsgUnix(b, oob []byte, to *net.UnixAddr) (n, oobn int, err error)
}

// Listener is a *net.UnixListener, unless a Wrapper has made it. Its connections implement Conn.
type Listener interface {
	net.Listener
	SetUnlinkOnClose(bool)
}

// Wrapper changes how sockets wait, so that tests can use them in simulated time. Its connections implement Wrapper,
// too, for WrapLike.
type Wrapper interface {
	WrapConn(*net.UnixConn) Conn
	WrapListener(*net.UnixListener) Listener
}

type wrapperKey struct{}

// WithWrapper returns a context with which Dial and WrapListener use w.
func WithWrapper(ctx context.Context, w Wrapper) context.Context {
	return context.WithValue(ctx, wrapperKey{}, w)
}

// Dial connects to a unix socket.
func Dial(ctx context.Context, address string) (Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "unix", address)
	if err != nil {
		return nil, err
	}
	if w, ok := ctx.Value(wrapperKey{}).(Wrapper); ok {
		return w.WrapConn(c.(*net.UnixConn)), nil
	}
	return c.(Conn), nil
}

// WrapListener applies the Wrapper of ctx to l, if there is one.
func WrapListener(ctx context.Context, l *net.UnixListener) Listener {
	if w, ok := ctx.Value(wrapperKey{}).(Wrapper); ok {
		return w.WrapListener(l)
	}
	return l
}

// WrapLike applies the Wrapper that has made other to c, if there is one.
func WrapLike(other Conn, c *net.UnixConn) Conn {
	if w, ok := other.(Wrapper); ok {
		return w.WrapConn(c)
	}
	return c
}
