package worker

import (
	"fmt"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// began and epoch are the same instant, by Go's clock and by CLOCK_MONOTONIC, which all processes
// of a machine share. Go's clock measures the time since then without a system call.
var began, epoch = calibrate(time.Now, readMonotonic)

func readMonotonic() int64 {
	var ts unix.Timespec
	unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) // Go's own clock is this one, so it cannot be missing.
	return ts.Nano()
}

// calibrate reads both clocks several times, and keeps the quickest try. A thread that loses its CPU between the two
// would shift all times of its process by the length of the wait.
func calibrate(now func() time.Time, monotonic func() int64) (began time.Time, epoch int64) {
	quickest := time.Duration(math.MaxInt64)
	for range 10 {
		before := now()
		reading := monotonic()
		if took := now().Sub(before); took < quickest {
			quickest = took
			began, epoch = before.Add(took/2), reading
		}
	}
	return began, epoch
}

// Now returns the shared clock in ns.
func Now() int64 { return epoch + int64(time.Since(began)) - clockOffset.Load() }

// alarm wakes a goroutine at a time of the shared clock. It is a timer of the kernel that
// Go's poller waits for. time.Sleep is up to 1 ms late. A system call that sleeps occupies
// one of the few places for running goroutines (GOMAXPROCS), and the receiver may have to
// wait up to 10 ms for it.
type alarm struct {
	fd    int
	timer *os.File // the timerfd as a file, which owns the descriptor; calling Fd on the file would make it block
}

func newAlarm() (*alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("bench: timerfd_create: %w", err)
	}
	return &alarm{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

// await returns at t or some microseconds later, or at once if t is past.
func (a *alarm) await(t int64) error {
	var expirations [8]byte
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(1, t+clockOffset.Load()))}
	if err := unix.TimerfdSettime(a.fd, unix.TFD_TIMER_ABSTIME, &spec, nil); err != nil {
		return fmt.Errorf("bench: timerfd_settime: %w", err)
	}
	_, err := a.timer.Read(expirations[:])
	return err
}

func (a *alarm) Close() error { return a.timer.Close() }

// cpuTime returns the processor time of this process in ns, in user and kernel mode.
func cpuTime() int64 {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return u.Utime.Nano() + u.Stime.Nano()
}

// cpuTimeOf is like cpuTime for another process. It returns 0 if there is no such process.
func cpuTimeOf(pid int) int64 {
	const schedulerClock = 2
	clock := int32(^pid<<3 | schedulerClock) // as clock_getcpuclockid(3) computes it
	var t unix.Timespec
	if unix.ClockGettime(clock, &t) != nil {
		return 0
	}
	return t.Nano()
}
