package poll

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/spin"
)

// pollsPerClockRead is the number of times that a spinning wait polls the
// sockets between two readings of the clock. A poll takes 0.3 µs, reading the
// clock 0.06 µs.
const pollsPerClockRead = 8

// Waiter polls descriptors for a while, and then sleeps until one is readable or Bell wakes it.
type Waiter struct {
	Bell   Doorbell
	Poller *Poller
	Polls  atomic.Uint64 // number of checks for readable descriptors without sleeping
	// Poll is ppoll(2).
	Poll func(fds []unix.PollFd, d time.Duration) (int, syscall.Errno)
	// Peek, unless it is nil, finds the readable descriptors without a system call, as far as it can.
	Peek func() (ready int, complete bool)

	fds     []unix.PollFd
	spin    time.Duration // time for which Wait polls before it sleeps; negative = it never sleeps
	spinner spin.Spinner
	sleep   func(d time.Duration) (ready int, err error)
}

// NewWaiter returns a Waiter without descriptors that polls for spinTime, or forever if that is negative.
func NewWaiter(ppoll func([]unix.PollFd, time.Duration) (int, syscall.Errno), spinTime time.Duration) (*Waiter, error) {
	p, err := newPoller()
	if err != nil {
		return nil, err
	}
	w := &Waiter{Poller: p, Poll: ppoll, sleep: p.sleep, spin: spinTime}
	w.Bell.Wake, w.spinner.Serves = p.wake, true
	return w, nil
}

// Watch replaces the list of descriptors. It has at most MaxDescriptors entries, of which those with -1 are unused.
func (w *Waiter) Watch(fds []int) error {
	w.fds = Set(fds)
	return w.Poller.watch(fds)
}

// Close releases what w has. Only the first call has an effect.
func (w *Waiter) Close() {
	w.Bell.Close(func() {
		w.spinner.Close()
		w.Poller.close()
	})
}

// Set returns the argument of ppoll(2) that asks whether fds are readable.
func Set(fds []int) (set []unix.PollFd) {
	for _, fd := range fds {
		set = append(set, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	return set
}

// Wait returns the readable descriptors, or 0 if it was woken or d has passed.
func (w *Waiter) Wait(d time.Duration) (ready int, err error) {
	if w.Bell.Reset() {
		return 0, nil
	}
	if d == 0 {
		return w.poll()
	}
	if w.spin != 0 {
		var spent time.Duration
		ready, spent, err = w.spinFor(d)
		if ready != 0 || err != nil || w.Bell.Reset() || d >= 0 && spent >= d {
			return ready, err
		}
		if d > 0 {
			d -= spent
		}
	}
	if !w.Bell.PrepareSleep() {
		return 0, nil
	}
	w.Bell.Sleeps.Add(1)
	ready, err = w.sleep(d)
	w.Bell.Reset()
	return ready, err
}

// spinFor polls until a descriptor is readable, Press was called, or d or the
// spinning time has passed. It does not change the state of the doorbell.
func (w *Waiter) spinFor(d time.Duration) (ready int, spent time.Duration, err error) {
	limit := w.spin
	if limit < 0 || d >= 0 && d < limit {
		limit = d
	}
	start := time.Now()
	for {
		for range pollsPerClockRead {
			ready, err = w.poll()
			if ready != 0 || err != nil || w.Bell.state.Load() != awake {
				return ready, 0, err
			}
		}
		w.spinner.Yield()
		if spent = time.Since(start); limit >= 0 && spent >= limit {
			return 0, spent, nil
		}
	}
}

// poll returns the descriptors that are readable now.
func (w *Waiter) poll() (ready int, err error) {
	w.Polls.Add(1)
	if w.Peek != nil {
		if ready, complete := w.Peek(); complete {
			return ready, nil
		}
	}
	n, errno := w.Poll(w.fds, 0)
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
	return Readable(w.fds), nil
}

// Readable returns the result of a poll.
func Readable(fds []unix.PollFd) (ready int) {
	for i := range fds {
		if fds[i].Revents != 0 { // also for an error, which the next receive consumes
			ready |= 1 << i
		}
	}
	return ready
}

// WaitPolling is Wait, but polls the network card first. While the card's
// interrupts are suspended, nothing else takes datagrams from it. So each wait
// polls it, even a wait that must not block: that one polls the card once.
func (w *Waiter) WaitPolling(d time.Duration) (ready int, err error) {
	w.Polls.Add(1)
	if d == 0 || !w.Bell.PrepareSleep() {
		w.Bell.Reset()
		ready, _, err = w.Poller.busyPoll(0)
		return ready, err
	}
	start := time.Now()
	ready, ended, err := w.Poller.busyPoll(d)
	if w.Bell.Reset() || ended || err != nil {
		return ready, err
	}
	if d > 0 {
		d = max(d-time.Since(start), 1)
	}
	return w.Wait(d)
}
