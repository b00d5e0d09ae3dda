//go:build darwin || freebsd

package ipcio

import (
	"os"

	"golang.org/x/sys/unix"
)

// KnowsPeers is true if PeerCredentials works on this system.
const KnowsPeers = true

// PeerCredentials returns the user and groups that connected to a unix socket, as the kernel recorded
// them then (LOCAL_PEERCRED, unix(4)). The process is not known.
func PeerCredentials(c Conn) (Credentials, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return Credentials{}, err
	}
	var x *unix.Xucred
	var optErr error
	if err := raw.Control(func(fd uintptr) {
		x, optErr = unix.GetsockoptXucred(int(fd), unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	}); err != nil {
		return Credentials{}, err
	}
	if optErr != nil {
		return Credentials{}, os.NewSyscallError("getsockopt", optErr)
	}
	groups := x.Groups[:min(max(int(x.Ngroups), 1), len(x.Groups))] // the first one is the effective one
	return Credentials{UID: x.Uid, GID: groups[0], Groups: groups[1:]}, nil
}
