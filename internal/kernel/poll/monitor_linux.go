package poll

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Monitor tells without a system call that descriptors have not become readable. It submits
// a poll for each one (IOCB_CMD_POLL, io_submit(2)), and the kernel reports its completion in
// memory that is mapped into this process.
type Monitor struct {
	fds     []int
	context *completions  // the Linux AIO context with its completion ring; nil if unsupported, and then every descriptor counts as readable
	armed   atomic.Uint32 // bit mask of the descriptors with a submitted AIO poll whose completion was not collected yet
}

// completions is the beginning of struct aio_ring (fs/aio.c), whose address is the context.
type completions struct {
	_, _       uint32
	head, tail atomic.Uint32
}

// pollRequest is struct iocb (linux/aio_abi.h).
type pollRequest struct {
	data   uint64 // index of the polled descriptor, which the kernel returns in the AIO completion (aio_data)
	_      uint64
	opcode uint16
	_      uint16
	fd     uint32
	events uint64
	_      [4]uint64
}

// completion is struct io_event.
type completion struct {
	data uint64
	_    [3]uint64
}

const (
	commandPoll  = 5
	maxMonitored = 4
)

// Start arms all descriptors. After an error m still works, but takes every descriptor for readable.
func (m *Monitor) Start(fds []int) error {
	m.fds = fds
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, maxMonitored, uintptr(unsafe.Pointer(&m.context)), 0); errno != 0 {
		return os.NewSyscallError("io_setup", errno)
	}
	for i := range fds {
		m.Arm(i)
	}
	return nil
}

// Arm begins to monitor descriptor i again, after it was readable.
func (m *Monitor) Arm(i int) {
	if m.context == nil || m.armed.Load()&(1<<i) != 0 {
		return
	}
	request := pollRequest{data: uint64(i), opcode: commandPoll, fd: uint32(m.fds[i]), events: unix.POLLIN}
	list := [1]*pollRequest{&request}
	if n, _, _ := unix.RawSyscall(unix.SYS_IO_SUBMIT, uintptr(unsafe.Pointer(m.context)), 1, uintptr(unsafe.Pointer(&list))); n == 1 {
		m.armed.Or(1 << i)
	}
}

// Idle returns descriptors that have not been readable since they were armed. It returns
// none while there are completions to collect. It may run beside the other methods.
func (m *Monitor) Idle() int {
	if c := m.context; c == nil || c.head.Load() != c.tail.Load() {
		return 0
	}
	return int(m.armed.Load())
}

// Collect is Idle, but collects the completions first.
func (m *Monitor) Collect() int {
	if c := m.context; c != nil && c.head.Load() != c.tail.Load() {
		var done [maxMonitored]completion
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, uintptr(unsafe.Pointer(c)), 0, maxMonitored, uintptr(unsafe.Pointer(&done)), 0, 0)
		for i := 0; errno == 0 && i < int(n); i++ {
			m.armed.And(^(1 << done[i].data))
		}
	}
	return m.Idle()
}

// Stop cancels the polls, which would keep the descriptors open.
func (m *Monitor) Stop() {
	if c := m.context; c != nil {
		m.context = nil
		unix.Syscall(unix.SYS_IO_DESTROY, uintptr(unsafe.Pointer(c)), 0, 0)
	}
}
