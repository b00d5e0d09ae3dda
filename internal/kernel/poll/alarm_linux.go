package poll

import (
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// NewKernelAlarm returns an Alarm for timeouts that are set often and rarely expire. It occupies a thread.
//
// Setting a timer of the Go runtime wakes a thread to watch it. A descriptor in the runtime's poller would not do
// either: while the goroutine that the poller has woken last is computing, no thread may be polling. So the
// alarm's own thread blocks in a read of a timerfd.
func NewKernelAlarm(expired func()) (Alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	a := &kernelAlarm{fd: fd, done: make(chan struct{})}
	go a.run(expired)
	return a, nil
}

type kernelAlarm struct {
	fd      int
	closing atomic.Bool
	done    chan struct{} // closed when run has returned
}

func (a *kernelAlarm) run(expired func()) {
	defer close(a.done)
	var count [8]byte
	for {
		_, err := unix.Read(a.fd, count[:])
		if a.closing.Load() {
			return
		}
		if err != unix.EINTR {
			expired()
		}
	}
}

func (a *kernelAlarm) Set(d time.Duration) { setTimerfd(a.fd, d) }

func (a *kernelAlarm) Stop() { setTimerfd(a.fd, 0) }

func (a *kernelAlarm) Close() {
	a.closing.Store(true)
	a.Set(1) // closing the descriptor would not end the read
	<-a.done
	unix.Close(a.fd)
}

// setTimerfd makes a timerfd expire after d, or stops it if d is 0. RawSyscall does not wake the runtime's monitor.
func setTimerfd(fd int, d time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(fd), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
}
