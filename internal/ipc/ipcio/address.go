package ipcio

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// AddressVar names the environment variable that says where the daemon listens.
const AddressVar = "STAMPEDE_SOCKET"

// FindDaemon returns the socket that a program should connect to when it was given
// none. It is the first of these:
//
//  1. $STAMPEDE_SOCKET, if it is set;
//  2. the socket of this user's own daemon (UserSocket), if a daemon listens there;
//  3. system, the socket of the daemon that serves all users.
func FindDaemon(system string) string {
	if path := os.Getenv(AddressVar); path != "" {
		return path
	}
	if path := UserSocket(); ownedPrivately(filepath.Dir(path)) && Listens(path) {
		return path
	}
	return system
}

// Listens reports whether a process has the stream socket at path open. It does not
// connect: a datagram socket cannot connect to a stream socket, and the error differs if
// no process has that open.
func Listens(path string) bool {
	c, err := net.Dial("unixgram", path)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, syscall.EPROTOTYPE)
}

// UserSocket returns the path of the socket for a daemon that a user runs for
// themselves: $XDG_RUNTIME_DIR/stampede/stampede.sock, or a path below the temporary
// directory if that variable is not set or names a directory of somebody else.
func UserSocket() string {
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("stampede-%d", os.Geteuid()))
	if run := os.Getenv("XDG_RUNTIME_DIR"); run != "" && ownedPrivately(run) {
		dir = filepath.Join(run, "stampede")
	}
	return filepath.Join(dir, "stampede.sock")
}

// DaemonSocket returns the socket for a daemon that was given none: system if this user may
// make it, else that of UserSocket.
func DaemonSocket(system string) string {
	dir := filepath.Dir(system)
	for _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist); _, err = os.Stat(dir) {
		dir = filepath.Dir(dir) // the daemon makes missing directories
	}
	if !writable(dir) {
		return UserSocket()
	}
	return system
}

// MakeUserSocketDir makes the directory of UserSocket. It fails if another user has
// made that directory, or may write to it: they could take the socket's place.
func MakeUserSocketDir() error {
	dir := filepath.Dir(UserSocket())
	if err := os.Mkdir(dir, 0o700); err != nil && !os.IsExist(err) {
		return err
	}
	if !ownedPrivately(dir) {
		return fmt.Errorf("%s must be a directory that belongs to this user and that only this user may write to: remove it, or set XDG_RUNTIME_DIR to such a directory", dir)
	}
	return nil
}
