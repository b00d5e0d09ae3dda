//go:build !race

package ipcio

import (
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// An ordinary system call wakes the runtime's monitor, which then runs every 20 µs for a while. In a process that
// sleeps and wakes thousands of times a second, that causes most switches of threads. A raw call leaves the monitor
// asleep until the next timer, and meanwhile no goroutine is preempted. So calls are raw only while rawTimer runs.
const rawPeriod = 50 * time.Millisecond

var (
	mayBeRaw atomic.Bool
	rawTimer = time.AfterFunc(rawPeriod, func() { mayBeRaw.Store(false) })
)

func init() { rawTimer.Stop() }

func read(fd int, b []byte) (int, error)  { return call(unix.SYS_READ, fd, b) }
func write(fd int, b []byte) (int, error) { return call(unix.SYS_WRITE, fd, b) }

// call reads or writes a descriptor that does not block.
func call(trap uintptr, fd int, b []byte) (int, error) {
	var n uintptr
	var errno unix.Errno
	if mayBeRaw.Swap(true) {
		n, _, errno = unix.RawSyscall(trap, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	} else {
		rawTimer.Reset(rawPeriod)
		n, _, errno = unix.Syscall(trap, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// mayOmitCall reports whether a system call may be skipped. It may not if it is the one that must wake the runtime's monitor.
func mayOmitCall() bool { return mayBeRaw.Load() }

// mayHaveShutDown returns false only if the peer of a socket can still write to it.
func mayHaveShutDown(fd int) bool {
	p := unix.PollFd{Fd: int32(fd), Events: pollShutDown}
	var timeout unix.Timespec
	n, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&p)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	return n != 0
}
