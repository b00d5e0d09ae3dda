package poll

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/testkit/testenv"
)

// pipePoller returns a poller for the reading end of a pipe, and a function
// that writes to the pipe.
func pipePoller(t *testing.T) (p *Poller, write func()) {
	t.Helper()
	testenv.Real(t)
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	p, err := newPoller()
	if err == nil {
		err = p.watch(fds[:1])
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.close()
		unix.Close(fds[0])
		unix.Close(fds[1])
	})
	return p, func() {
		if _, err := unix.Write(fds[1], []byte{1}); err != nil {
			t.Error(err)
		}
	}
}

func (p *Poller) mustSleep(t *testing.T, d time.Duration) int {
	t.Helper()
	ready, err := p.sleep(d)
	if err != nil {
		t.Fatal(err)
	}
	return ready
}

// A descriptor is reported in each sleep until it is read, even if something
// else ends the sleep.
func TestPollerReadable(t *testing.T) {
	defer hang(t)()
	p, write := pipePoller(t)
	go write()
	for range 2 {
		if ready := p.mustSleep(t, -1); ready != 1 {
			t.Errorf("readable: %b", ready)
		}
	}
	p.wake()
	for ready := 0; ready == 0; {
		ready = p.mustSleep(t, time.Hour)
	}
}

// What arrives while the poller is muted ends the next sleep.
func TestPollerMuted(t *testing.T) {
	defer hang(t)()
	p, write := pipePoller(t)
	p.Mute(true)
	write()
	if p.readEvents(uintptr(p.fd)) {
		t.Error("epoll has an event of a muted descriptor")
	}
	if ready := p.mustSleep(t, -1); ready != 1 {
		t.Errorf("readable: %b", ready)
	}
}

// A wake ends the present sleep or the next one, and only that one.
func TestPollerWake(t *testing.T) {
	defer hang(t)()
	p, write := pipePoller(t)
	p.wake()
	p.wake()
	if ready := p.mustSleep(t, -1); ready != 0 {
		t.Errorf("readable: %b", ready)
	}
	go p.wake()
	if ready := p.mustSleep(t, -1); ready != 0 {
		t.Errorf("readable: %b", ready)
	}
	go write()
	if ready := p.mustSleep(t, -1); ready != 1 {
		t.Errorf("readable: %b, after a wake that was heard", ready)
	}
}

// A sleep ends in time, even if an earlier one was longer or if the timer of an
// earlier one expires during it.
func TestPollerTime(t *testing.T) {
	defer hang(t)()
	p, write := pipePoller(t)
	p.wake()
	p.mustSleep(t, time.Hour)
	p.mustSleep(t, time.Millisecond) // sets the timer again
	if !p.expiry.IsZero() {
		t.Errorf("the timer is still to go off at %v", p.expiry)
	}
	p.wake()
	p.mustSleep(t, 2*time.Millisecond)
	for !p.expiry.IsZero() { // its timer is left
		p.mustSleep(t, time.Hour)
		if time.Until(p.expiry) > time.Minute {
			break // that was gone before, and this hour's is set
		}
	}
	go write()
	for ready := 0; ready == 0; {
		ready = p.mustSleep(t, time.Hour)
	}
}

// Leaving epoll and returning costs system calls, so one full receive between two sleeps must not cause it.
func TestPollerIsMutedOnlyWhileTheLoopIsBusy(t *testing.T) {
	defer hang(t)()
	p, write := pipePoller(t)
	write()
	for _, c := range []struct {
		receives []int // packets of each receive since a sleep
		muted    bool
	}{
		{receives: []int{64}},
		{receives: []int{manyPackets, 0}, muted: true},
		{receives: []int{manyPackets - 1, manyPackets - 1, 0}},
		{receives: make([]int, MuteAfter)},
		{receives: make([]int, MuteAfter+1), muted: true},
	} {
		for _, packets := range c.receives {
			p.CountReceive(packets)
		}
		if p.muted != c.muted {
			t.Errorf("muted is %v after %d receives, the first with %d packets", p.muted, len(c.receives), c.receives[0])
		}
		if ready := p.mustSleep(t, -1); ready != 1 || p.muted {
			t.Errorf("the next sleep finds %b, and muted is %v", ready, p.muted)
		}
	}
}
