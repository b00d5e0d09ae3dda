//go:build unix && (!linux || race)

package ipcio

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Raw calls need Linux, and would hide from the race detector that a write precedes its read.
var read, write = syscall.Read, syscall.Write

// mayOmitCall reports whether mayHaveShutDown works on this system.
func mayOmitCall() bool { return pollShutDown != 0 }

// mayHaveShutDown returns false only if the peer of a socket can still write to it.
func mayHaveShutDown(fd int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: pollShutDown}}, 0)
	return n != 0
}
