package sock

import (
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stampede/internal/spin"
)

// pollsPerClockRead is the number of times that a spinning wait polls the
// sockets between two readings of the clock. A poll takes 0.3 µs, reading the
// clock 0.06 µs.
const pollsPerClockRead = 8

// waiter implements Socket.Wait. It polls the sockets for a while, depending on
// the WaitMode, and then sleeps until a socket is readable or the doorbell
// wakes it.
type waiter struct {
	kernel  kernel
	polls   atomic.Uint64 // number of checks for packets without sleeping; reported as Stats.Polls
	bell    doorbell
	fds     []unix.PollFd // poll set of the sockets to wait for, in the order of the receiver's sources
	spin    time.Duration // time for which Wait polls before it sleeps; 0 = it sleeps at once, negative = it never sleeps
	spinner spin.Spinner
	sleep   func(d time.Duration) (ready int, err error)
	// peek returns the readable sources of a Ring socket without a system call. It is nil for other kinds.
	peek func() (ready int, complete bool)
}

func newWaiter(k kernel, sources []source, p *poller, st *status) *waiter {
	w := &waiter{kernel: k, sleep: p.sleep, spinner: spin.Spinner{Serves: true}}
	for i := range sources {
		w.fds = append(w.fds, unix.PollFd{Fd: int32(sources[i].fd), Events: unix.POLLIN})
	}
	w.bell.write = p.wake
	switch i := &st.info; i.Wait {
	case Spin:
		w.spin = -1
	case Adaptive:
		w.spin = i.Spin
	}
	return w
}

// wait returns the readable sources: bit i is set for source i. It returns 0 if
// it was woken or d has passed.
func (w *waiter) wait(d time.Duration) (ready int, err error) {
	if w.bell.reset() {
		return 0, nil
	}
	if d == 0 {
		return w.poll()
	}
	if w.spin != 0 {
		var spent time.Duration
		ready, spent, err = w.spinFor(d)
		if ready != 0 || err != nil || w.bell.reset() || d >= 0 && spent >= d {
			return ready, err
		}
		if d > 0 {
			d -= spent
		}
	}
	if !w.bell.prepareSleep() {
		return 0, nil
	}
	w.bell.sleeps.Add(1)
	ready, err = w.sleep(d)
	w.bell.reset()
	return ready, err
}

// spinFor polls until a source is readable, press was called, or d or the
// spinning time has passed. It does not change the state of the doorbell.
func (w *waiter) spinFor(d time.Duration) (ready int, spent time.Duration, err error) {
	limit := w.spin
	if limit < 0 || d >= 0 && d < limit {
		limit = d
	}
	start := time.Now()
	for {
		for range pollsPerClockRead {
			ready, err = w.poll()
			if ready != 0 || err != nil || w.bell.state.Load() != awake {
				return ready, 0, err
			}
		}
		w.spinner.Yield()
		if spent = time.Since(start); limit >= 0 && spent >= limit {
			return 0, spent, nil
		}
	}
}

// poll returns the sources that are readable now.
func (w *waiter) poll() (ready int, err error) {
	w.polls.Add(1)
	if w.peek != nil {
		if ready, complete := w.peek(); complete {
			return ready, nil
		}
	}
	n, errno := w.kernel.poll(w.fds, 0)
	switch errno {
	case 0:
	case unix.EINTR, unix.EAGAIN, unix.ENOMEM:
		return 0, nil // Wait may return early; its caller will call it again
	default:
		return 0, os.NewSyscallError("ppoll", errno)
	}
	if n <= 0 {
		return 0, nil
	}
	return readable(w.fds), nil
}

// readable returns the result of a poll: bit i is set if fds[i] is readable.
func readable(fds []unix.PollFd) (ready int) {
	for i := range fds {
		if fds[i].Revents != 0 { // also for an error, which the next receive consumes
			ready |= 1 << i
		}
	}
	return ready
}

// poller lets the loop sleep in the Go runtime's poller until a descriptor is
// readable, a time has passed, or another goroutine wakes it.
//
// A goroutine that sleeps in a system call of its own costs more. Its thread
// keeps a P (the runtime's permission to run Go code) until the runtime's
// monitor takes it away; for this the monitor wakes up thousands of times per
// second, which occupies a small machine. Also, another thread must be woken to run the goroutines
// that the loop makes runnable. A goroutine that waits in the runtime's poller
// has no P, and the thread that the network wakes runs it and then those
// goroutines.
//
// The runtime's poller can wait for one descriptor, with a resolution of
// milliseconds. So the descriptors are registered with an epoll descriptor,
// together with a timerfd for shorter times, and the runtime waits for the
// epoll descriptor.
type poller struct {
	epoll    *os.File
	conn     syscall.RawConn // RawConn of the epoll descriptor, through which a goroutine waits in the Go runtime's poller
	fd       int             // descriptor of the epoll instance that watches the sockets and the timer
	timer    int             // descriptor of the timerfd that limits a sleep
	expiry   time.Time       // time at which the timerfd that limits a sleep expires; zero = it is not set
	fds      []int           // descriptors of the sockets that epoll watches; -1 = unused entry
	muted    bool            // whether the sockets' epoll events are off, so that they wake no thread while the event loop is busy
	receives int             // number of receives since the last sleep, capped at muteAfter, from which on the event loop counts as spinning
	found    int             // bit mask of the sockets that epoll reported readable: bit i stands for fds[i]
	check    func(fd uintptr) bool
	events   [maxSources*MaxLinks + 2]unix.EpollEvent

	// Only busy polling uses the following fields.
	event    int         // descriptor of the eventfd that interrupts a busy poll; -1 without busy polling
	params   epollParams // busy-poll parameters currently set on the epoll descriptor
	busyTime uint32      // duration of one busy poll of the network card, in µs
}

func newPoller(fds []int) (p *poller, err error) {
	p = &poller{timer: -1, event: -1, fds: fds}
	p.check = p.readEvents
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return p, os.NewSyscallError("epoll_create1", err)
	}
	if err = unix.SetNonblock(epoll, true); err != nil { // otherwise os.NewFile does not use the runtime's poller
		unix.Close(epoll)
		return p, os.NewSyscallError("fcntl", err)
	}
	p.fd, p.epoll = epoll, os.NewFile(uintptr(epoll), "epoll")
	if p.conn, err = p.epoll.SyscallConn(); err != nil {
		return p, err
	}
	if err = p.epoll.SetReadDeadline(time.Time{}); err != nil {
		return p, err // the runtime cannot poll the descriptor
	}
	if p.timer, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK); err != nil {
		return p, os.NewSyscallError("timerfd_create", err)
	}
	for i, fd := range append(slices.Clip(fds), p.timer) {
		if err = p.add(fd, i); err != nil {
			return p, err
		}
	}
	return p, nil
}

// add registers a descriptor. Its events carry the number i.
func (p *poller) add(fd, i int) error {
	if fd < 0 {
		return nil
	}
	e := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)} // the kernel returns Fd unchanged
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, fd, &e))
}

// replace watches fd instead of descriptor i.
func (p *poller) replace(i, fd int) error {
	p.mute(false)
	if old := p.fds[i]; old >= 0 {
		unix.EpollCtl(p.fd, unix.EPOLL_CTL_DEL, old, nil) // fails only if old is not registered
	}
	p.fds[i] = fd
	return p.add(fd, i)
}

// mute stops or resumes the events of the descriptors. While the loop does not sleep here, they
// would wake another thread that waits in the runtime's poller, for nothing.
func (p *poller) mute(on bool) {
	if on == p.muted {
		return
	}
	p.muted = on
	for i, fd := range p.fds {
		e := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(i)}
		if on {
			e.Events = 0
		}
		if fd >= 0 {
			unix.EpollCtl(p.fd, unix.EPOLL_CTL_MOD, fd, &e)
		}
	}
}

// muteAfter is the number of receives without a sleep after which the loop counts as spinning.
const muteAfter = 256

// countReceive mutes p if the loop spins.
func (p *poller) countReceive() {
	if p.receives < muteAfter {
		p.receives++
	} else {
		p.mute(true)
	}
}

// sleep waits until a descriptor is readable and returns the readable ones: bit
// i is set for descriptor i. It returns 0 if wake is called, or was called
// since the last sleep, and when d has passed. It may return 0 earlier. If d is
// negative, there is no time limit.
func (p *poller) sleep(d time.Duration) (ready int, err error) {
	if d >= 0 {
		p.setTimer(d)
	}
	p.found = 0
	err = p.sleepUntil(p.check)
	return p.found, err
}

// sleepUntil calls done at once, and again after each new event, until it returns true or
// wake is called.
func (p *poller) sleepUntil(done func(fd uintptr) bool) error {
	p.mute(false)
	p.receives = 0
	err := p.conn.Read(done)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return p.epoll.SetReadDeadline(time.Time{})
	}
	return err
}

// setTimer sets the timer to expire after d, unless it expires earlier anyway.
// This saves a system call for most sleeps.
func (p *poller) setTimer(d time.Duration) {
	at := time.Now().Add(d)
	if !p.expiry.IsZero() && p.expiry.Before(at) {
		return
	}
	p.expiry = at
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(1, int64(d)))}
	unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(p.timer), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
}

// readEvents asks epoll for the readable descriptors. If it returns false, the
// runtime waits for the epoll descriptor and then calls it again.
func (p *poller) readEvents(fd uintptr) bool {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, fd, uintptr(unsafe.Pointer(&p.events[0])), uintptr(len(p.events)), 0, 0, 0)
	if errno != 0 {
		return true // sleep may return early
	}
	p.take(p.events[:n])
	return n > 0
}

// take sets found, and makes the timer and the eventfd unreadable again.
func (p *poller) take(events []unix.EpollEvent) {
	for i := range events {
		fd := p.event
		switch at := int(events[i].Fd); {
		case at < len(p.fds):
			p.found |= 1 << at
			continue
		case at == len(p.fds):
			fd, p.expiry = p.timer, time.Time{}
		}
		var count uint64
		unix.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&count)), unsafe.Sizeof(count))
	}
}

// wake ends the present sleep, or the next one if there is none. A deadline in
// the past does this without a system call, but does not end a busy poll. wake
// is safe for concurrent use until close.
func (p *poller) wake() {
	if p.event >= 0 {
		one := uint64(1)
		unix.RawSyscall(unix.SYS_WRITE, uintptr(p.event), uintptr(unsafe.Pointer(&one)), unsafe.Sizeof(one))
		return
	}
	p.epoll.SetReadDeadline(time.Unix(1, 0))
}

// close closes the descriptors of p.
func (p *poller) close() {
	if p.epoll != nil {
		p.epoll.Close()
	}
	for _, fd := range []int{p.timer, p.event} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}
