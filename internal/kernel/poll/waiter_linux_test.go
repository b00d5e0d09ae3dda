package poll

import (
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// looks records the polls of a wait. The kernel reports nothing readable.
type looks struct {
	spins int
	slept []time.Duration
	then  func() // at every look
}

func (l *looks) poll([]unix.PollFd, time.Duration) (int, syscall.Errno) {
	l.spins++
	l.also()
	return 0, 0
}

func (l *looks) sleep(d time.Duration) (int, error) {
	l.slept = append(l.slept, d)
	l.also()
	return 0, nil
}

func (l *looks) also() {
	if l.then != nil {
		l.then()
	}
}

// spinner returns a Waiter that polls for the time spin.
func spinner(t *testing.T, spin time.Duration) (*Waiter, *looks) {
	testenv.Real(t)
	l := new(looks)
	w, err := NewWaiter(l.poll, spin)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	w.sleep = l.sleep
	return w, l
}

func mustWait(t *testing.T, w *Waiter, d time.Duration) {
	t.Helper()
	if _, err := w.Wait(d); err != nil {
		t.Fatal(err)
	}
}

// hang ends the tests unless the function that it returns is called within a minute.
func hang(t *testing.T) func() bool {
	return time.AfterFunc(time.Minute, func() { panic(t.Name() + " hangs") }).Stop
}

// A Waiter polls for a while and sleeps for the rest of the time.
func TestWaiterSpinsThenSleeps(t *testing.T) {
	const spin = 50 * time.Microsecond
	s, l := spinner(t, spin)
	mustWait(t, s, time.Hour)
	if l.spins == 0 || len(l.slept) != 1 || l.slept[0] > time.Hour-spin {
		t.Errorf("%d looks, then slept %v", l.spins, l.slept)
	}
	mustWait(t, s, -1)
	if len(l.slept) != 2 || l.slept[1] >= 0 {
		t.Errorf("slept %v, the second time to be without end", l.slept)
	}
	if n := s.Bell.Sleeps.Load(); n != 2 {
		t.Errorf("%d sleeps counted", n)
	}
}

// A wait that is shorter than the spinning time does not sleep, and a wait for
// 0 polls once.
func TestShortWaitsDoNotSleep(t *testing.T) {
	s, l := spinner(t, time.Hour)
	mustWait(t, s, time.Microsecond)
	if l.spins == 0 || l.slept != nil {
		t.Errorf("%d looks, then slept %v", l.spins, l.slept)
	}
	l.spins = 0
	mustWait(t, s, 0)
	if l.spins != 1 || l.slept != nil {
		t.Errorf("%d looks, then slept %v", l.spins, l.slept)
	}
}

// Wake ends a spinning wait without a system call.
func TestSpinHearsWake(t *testing.T) {
	defer hang(t)()
	for _, spin := range []time.Duration{-1, time.Hour} {
		s, l := spinner(t, spin)
		l.then = func() {
			if l.spins == 100 {
				s.Bell.Press()
			}
		}
		mustWait(t, s, -1)
		if l.slept != nil || s.Bell.Wakes.Load() != 0 {
			t.Errorf("slept %v, %d system calls to wake", l.slept, s.Bell.Wakes.Load())
		}
		l.then = nil
		mustWait(t, s, 0) // the wake-up was consumed: this one looks
		if l.spins < 101 {
			t.Errorf("%d looks", l.spins)
		}
	}
}
