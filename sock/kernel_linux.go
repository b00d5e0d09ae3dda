package sock

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"stampede/internal/kernel/netif"
	"stampede/internal/kernel/poll"
	"stampede/internal/kernel/udpstat"
)

// kernel contains the system calls that can fail in ways that the socket must
// handle. Tests replace it to cause errors, partial sends and the behaviour of
// old kernels.
type kernel interface {
	// sendmmsg and recvmmsg do not block. For a single packet they make a cheaper call.
	sendmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno)
	recvmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno)
	// poll waits for at most d. If d is 0, it does not block.
	poll(fds []unix.PollFd, d time.Duration) (int, syscall.Errno)

	packetSocket() (int, error)
	setsockopt(fd, level, option, value int) error
	getsockopt(fd, level, option int) (int, error)
	attachFilter(fd int, program []bpf.RawInstruction) error
	memInfo(fd int) (memInfo, error)
	udpCounters(fd int) (udpstat.Counters, error)
	ethtool(fd int, device string, words []uint32) error
	drivers(device string) []string
	setEpollParams(fd int, p *poll.EpollParams) error
	release() string
}

// memInfo is the result of SO_MEMINFO (since Linux 4.12), indexed by the
// constants SK_MEMINFO_ of linux/sock_diag.h.
type memInfo [9]uint32

const (
	memReceive = 0 // index in the result of SO_MEMINFO of the bytes in the receive buffer (SK_MEMINFO_RMEM_ALLOC)
	memDrops   = 8 // index in the result of SO_MEMINFO of the socket's drop counter, as in SO_RXQ_OVFL (SK_MEMINFO_DROPS)
)

// system is the real kernel.
//
// Calls that cannot block use RawSyscall, so that the Go runtime does not run
// another goroutine in place of the loop during a long send.
type system struct{}

// checkCalls returns an error if a seccomp filter refuses a system call that sends or receives. Later its EPERM
// could not be told from that of a firewall.
func checkCalls() error {
	for _, call := range []struct {
		name   string
		number uintptr
	}{
		{"sendmmsg", unix.SYS_SENDMMSG}, {"sendmsg", unix.SYS_SENDMSG}, {"sendto", unix.SYS_SENDTO},
		{"recvmmsg", unix.SYS_RECVMMSG}, {"recvmsg", unix.SYS_RECVMSG},
	} {
		const noDescriptor = ^uintptr(0) // a call that is allowed fails with EBADF
		switch _, _, errno := unix.RawSyscall6(call.number, noDescriptor, 0, 0, 0, 0, 0); errno {
		case unix.EPERM, unix.EACCES, unix.ENOSYS:
			return fmt.Errorf("%w: allow this system call in the seccomp profile or in SystemCallFilter", os.NewSyscallError(call.name, errno))
		}
	}
	return nil
}

func (system) sendmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
	const flags = unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL
	n, errno := uintptr(1), syscall.Errno(0)
	switch h := &msgs[0].Hdr; {
	case len(msgs) > 1:
		n, _, errno = unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(unsafe.Pointer(&msgs[0])), uintptr(len(msgs)), flags, 0, 0)
	case h.Iovlen == 1 && h.Controllen == 0:
		_, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(h.Iov.Base)), uintptr(h.Iov.Len), flags,
			uintptr(unsafe.Pointer(h.Name)), uintptr(h.Namelen))
	default:
		_, _, errno = unix.RawSyscall(unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(h)), flags)
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

func (system) recvmmsg(fd int, msgs []unix.Mmsghdr) (int, syscall.Errno) {
	if len(msgs) == 1 {
		n, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, uintptr(fd), uintptr(unsafe.Pointer(&msgs[0].Hdr)), unix.MSG_DONTWAIT)
		if errno != 0 {
			return 0, errno
		}
		msgs[0].Len = uint32(n)
		return 1, 0
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(fd),
		uintptr(unsafe.Pointer(unsafe.SliceData(msgs))), uintptr(len(msgs)), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

func (system) poll(fds []unix.PollFd, d time.Duration) (int, syscall.Errno) {
	var n uintptr
	var errno syscall.Errno
	first, count := uintptr(unsafe.Pointer(unsafe.SliceData(fds))), uintptr(len(fds))
	ts := unix.NsecToTimespec(int64(d))
	if d == 0 {
		n, _, errno = unix.RawSyscall6(unix.SYS_PPOLL, first, count, uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
	} else {
		n, _, errno = unix.Syscall6(unix.SYS_PPOLL, first, count, uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// packetSocket returns the descriptor of a new packet socket that does not block and
// receives nothing yet.
func (system) packetSocket() (int, error) {
	return unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
}

func (system) setsockopt(fd, level, option, value int) error {
	return unix.SetsockoptInt(fd, level, option, value)
}

func (system) getsockopt(fd, level, option int) (int, error) {
	return unix.GetsockoptInt(fd, level, option)
}

func (system) attachFilter(fd int, program []bpf.RawInstruction) error {
	// bpf.RawInstruction has the layout of struct sock_filter.
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{
		Len: uint16(len(program)), Filter: (*unix.SockFilter)(unsafe.Pointer(unsafe.SliceData(program))),
	})
}

func (system) memInfo(fd int) (memInfo, error) {
	var m memInfo
	size := uint32(unsafe.Sizeof(m))
	_, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&m)), uintptr(unsafe.Pointer(&size)), 0)
	switch {
	case errno != 0:
		return m, os.NewSyscallError("getsockopt SO_MEMINFO", errno)
	case size < uint32(unsafe.Sizeof(m)): // an old kernel, which does not report drops
		return m, os.NewSyscallError("getsockopt SO_MEMINFO", unix.EINVAL)
	}
	return m, nil
}

// ethtool sends the command words[0] to the driver, which writes its answer to
// words.
func (system) ethtool(fd int, device string, words []uint32) error {
	return netif.Ask(fd, device, unsafe.Pointer(&words[0]))
}

// drivers returns the names of the drivers of a network interface and of those
// below it.
func (system) drivers(device string) (names []string) {
	for _, name := range netif.Stack(device) {
		names = append(names, netif.Driver(name))
	}
	return names
}

func (system) setEpollParams(fd int, p *poll.EpollParams) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.EPIOCSPARAMS, uintptr(unsafe.Pointer(p))); errno != 0 {
		return os.NewSyscallError("ioctl EPIOCSPARAMS", errno)
	}
	return nil
}

func (system) release() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Release[:])
}

func (system) udpCounters(fd int) (c udpstat.Counters, err error) {
	text := make([]byte, 16<<10)
	n, err := unix.Pread(fd, text, 0)
	if err != nil {
		return c, os.NewSyscallError("pread", err)
	}
	c, ok := udpstat.Parse(string(text[:n]))
	if !ok {
		return c, errors.New("no counters of UDP datagrams")
	}
	return c, nil
}
