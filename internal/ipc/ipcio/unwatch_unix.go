//go:build unix

package ipcio

import (
	"cmp"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Unwatch takes a socket out of the runtime's poller: it closes c, and returns a duplicate on which no call waits.
// net.FileConn is the way back. After an error c remains open. Nothing else may use the socket during the call.
func Unwatch(c Conn) (*os.File, error) {
	socket, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.ErrUnsupported // A Wrapper has its own poller, which must see each call.
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	var dupErr error
	err = raw.Control(func(own uintptr) { fd, dupErr = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) })
	if err := cmp.Or(err, os.NewSyscallError("fcntl", dupErr)); err != nil {
		return nil, err
	}
	// NewFile gives the poller every descriptor that does not block. These calls fail only for a closed descriptor.
	unix.SetNonblock(fd, false)
	file := os.NewFile(uintptr(fd), "socket")
	unix.SetNonblock(fd, true)
	socket.Close()
	return file, nil
}
