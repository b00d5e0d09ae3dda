package evs

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// allowedCPUs returns the CPUs that this process may use. It asks the system only once,
// before any thread is pinned: the answer is that of the first thread.
var allowedCPUs = sync.OnceValues(func() (*unix.CPUSet, error) {
	set := new(unix.CPUSet)
	if err := unix.SchedGetaffinity(os.Getpid(), set); err != nil {
		return nil, fmt.Errorf("sched_getaffinity: %w", err)
	}
	return set, nil
})

// checkCPUs returns an error if the process may not use one of the CPUs.
func checkCPUs(cpus []int) error {
	if len(cpus) == 0 {
		return nil
	}
	allowed, err := allowedCPUs()
	if err != nil {
		return err
	}
	for _, n := range cpus {
		if n >= 0 && allowed.IsSet(n) {
			continue
		}
		if _, err := os.Stat("/sys/devices/system/cpu/cpu" + strconv.Itoa(n)); n < 0 || os.IsNotExist(err) {
			return fmt.Errorf("there is no CPU %d", n)
		}
		return fmt.Errorf("this process may not use CPU %d: its affinity mask or cpuset leaves it out", n)
	}
	return nil
}

// pin locks the goroutine to its thread, and the thread to the CPUs, until unpin is
// called. Without CPUs it does nothing.
func pin(cpus []int) (unpin func(), err error) {
	if len(cpus) == 0 {
		return func() {}, nil
	}
	runtime.LockOSThread()
	var before, set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		runtime.UnlockOSThread()
		return nil, invalid("Config.Socket.CPUs", "sched_getaffinity: %w", err)
	}
	for _, n := range cpus {
		set.Set(n)
	}
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		runtime.UnlockOSThread()
		return nil, invalid("Config.Socket.CPUs", "sched_setaffinity: %w", err)
	}
	return func() {
		if unix.SchedSetaffinity(0, &before) == nil {
			runtime.UnlockOSThread()
		} // otherwise the thread ends with the goroutine
	}, nil
}

// readiness is an eventfd that is readable while a handle has events. Its owner holds a
// lock while it calls the methods.
type readiness struct {
	file *os.File
	up   bool
}

func newReadiness() (*readiness, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	return &readiness{file: os.NewFile(uintptr(fd), "evs-handle")}, nil
}

func (r *readiness) raise() {
	if !r.up {
		r.up = true
		r.file.Write([]byte{1, 0, 0, 0, 0, 0, 0, 0})
	}
}

func (r *readiness) lower() {
	if r.up {
		r.up = false
		var b [8]byte
		r.file.Read(b[:])
	}
}

func (r *readiness) syscallConn() (syscall.RawConn, error) { return r.file.SyscallConn() }

// pollset is an epoll descriptor that is readable while a daemon's event socket is, while
// events that were read from it or are in the ring are pending, and when the handle is closed.
type pollset struct {
	mu      sync.Mutex
	pending *readiness
	file    *os.File
}

// updatePollset makes the pollset readable or not. Any goroutine calls it after it has changed
// incoming.pending, eventRing.asleep or closed. It reads them under the lock, so that the last call is right,
// whatever order the calls come in.
func (c *conn) updatePollset() {
	s := c.polled.Load()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.incoming.pending.Load() > 0 || c.closed.Load() || c.incoming.ring.isAwake() {
		s.pending.raise()
	} else {
		s.pending.lower()
	}
}

func (c *conn) syscallConn() (syscall.RawConn, error) {
	c.polling.Lock()
	defer c.polling.Unlock()
	s := c.polled.Load()
	if s == nil {
		var err error
		if s, err = newPollset(c.rawEvents); err != nil {
			return nil, err
		}
		c.polled.Store(s)
		c.updatePollset()
	}
	return s.file.SyscallConn()
}

func newPollset(events syscall.RawConn) (*pollset, error) {
	pending, err := newReadiness()
	if err != nil {
		return nil, err
	}
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	s := &pollset{pending: pending, file: os.NewFile(uintptr(fd), "evs-handle")}
	var failed error
	add := func(member uintptr) {
		e := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(member)}
		failed = os.NewSyscallError("epoll_ctl", unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, int(member), &e))
	}
	raw, err := pending.file.SyscallConn()
	for _, member := range []syscall.RawConn{raw, events} {
		if err == nil {
			err = member.Control(add)
		}
		if err == nil {
			err = failed
		}
	}
	return s, err
}
