package worker

import (
	"syscall"
	"unsafe"
)

// readNow and writeNow use a descriptor that does not block. Like package sock, they do not tell the
// runtime of the system call. Its monitor thread would wake often, and slow down the bare round trip.

func readNow(fd int, b []byte) (int, error)  { return callNow(syscall.SYS_READ, fd, b) }
func writeNow(fd int, b []byte) (int, error) { return callNow(syscall.SYS_WRITE, fd, b) }

func callNow(call uintptr, fd int, b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
