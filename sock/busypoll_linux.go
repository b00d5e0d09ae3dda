package sock

import (
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// epollParams is struct epoll_params (ioctl_eventpoll(2)).
type epollParams struct {
	microseconds uint32 // how long one epoll_wait busy-polls the network card
	budget       uint16 // most packets that one busy poll takes from the network card
	prefer       uint8  // 1 = suspend the network card's interrupts while busy polls find packets (prefer_busy_poll)
	_            uint8
}

const (
	busyPollBudget = 64 // packets per busy poll of the network card: the largest budget that needs no privilege

	// busyPollTime limits one call of busyPoll, because garbage collections
	// wait for it.
	busyPollTime = time.Millisecond
)

// waitPolling is wait, but polls the network card first. While the card's
// interrupts are suspended, nothing else takes datagrams from it. So each wait
// polls it, even a wait that must not block: that one polls the card once.
func (w *waiter) waitPolling(p *poller, d time.Duration) (ready int, err error) {
	w.polls.Add(1)
	if d == 0 || !w.bell.prepareSleep() {
		w.bell.reset()
		ready, _, err = p.busyPoll(0)
		return ready, err
	}
	start := time.Now()
	ready, ended, err := p.busyPoll(d)
	if w.bell.reset() || ended || err != nil {
		return ready, err
	}
	if d > 0 {
		d = max(d-time.Since(start), 1)
	}
	return w.wait(d)
}

// startBusyPoll prepares p for busyPoll. From now on wake ends a busy poll, too.
func (p *poller) startBusyPoll(k kernel, d time.Duration) (err error) {
	if p.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return os.NewSyscallError("eventfd", err)
	}
	if err = p.add(p.event, len(p.fds)+1); err != nil {
		return err
	}
	p.busyTime = uint32(min(d, busyPollTime) / time.Microsecond)
	p.params = epollParams{microseconds: p.busyTime, budget: busyPollBudget, prefer: 1}
	return k.setEpollParams(p.fd, &p.params)
}

// busyPoll polls the network card for Config.BusyPoll, or once if d is 0. It
// returns the readable descriptors as sleep does. ended is true if there is
// one, if d has passed, or if wake was called.
//
// If it finds datagrams, the kernel suspends the card's interrupts. If it finds
// nothing, the kernel switches them on again. So the loop must not sleep without
// it: a datagram could wait for suspendTime.
//
// The kernel learns from received datagrams which queue of the card to poll,
// and forgets it when a poll finds nothing. Then busyPoll returns at once until
// an interrupt has brought the next datagram.
func (p *poller) busyPoll(d time.Duration) (ready int, ended bool, err error) {
	microseconds := p.busyTime
	if d == 0 {
		microseconds = 0
	} else if d > 0 {
		p.setTimer(d)
	}
	if microseconds != p.params.microseconds {
		p.params.microseconds = microseconds
		unix.RawSyscall(unix.SYS_IOCTL, uintptr(p.fd), unix.EPIOCSPARAMS, uintptr(unsafe.Pointer(&p.params)))
	}
	p.found = 0
	timeout := [2]int64{0, 1} // 1 ns: poll, but do not sleep
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT2, uintptr(p.fd), uintptr(unsafe.Pointer(&p.events[0])), uintptr(len(p.events)),
		uintptr(unsafe.Pointer(&timeout)), 0, 0)
	switch errno {
	case 0:
		p.take(p.events[:n])
		return p.found, n > 0, nil
	case unix.EINTR:
		return 0, true, nil // Wait may return early
	}
	return 0, true, os.NewSyscallError("epoll_pwait2", errno)
}
