package sock

import (
	"time"

	"golang.org/x/sys/unix"

	"stampede/internal/kernel/poll"
)

// sleeper sleeps for ReceiveContext and ReceiveBefore.
//
// Without trains, a receiver that keeps up sleeps after every few datagrams, so the system
// calls around a sleep are much of its cost. Wait must ask epoll before and after it. A sleeper
// does not: it receives instead.
//
// The runtime reports only new events. So a sleeper sleeps only if all sources are empty and
// the timer has yet to expire.
type sleeper struct {
	poller   *poll.Poller
	bell     *poll.Doorbell
	receiver *receiver
	coalesce bool
	pacer    pacer
	done     func(uintptr) bool // callback that reports whether a sleep is over: sleeper.check, stored so that each sleep does not allocate

	// limit and try are the arguments of the current call of sleep.
	limit time.Duration
	try   func() bool
}

func newSleeper(p *poll.Poller, bell *poll.Doorbell, r *receiver, coalesce bool) *sleeper {
	s := &sleeper{poller: p, bell: bell, receiver: r, coalesce: coalesce}
	s.done = s.check
	return s
}

// sleep implements tryOrWait.
func (s *sleeper) sleep(d time.Duration, try func() bool) error {
	if s.pacer.streaming() && s.pause(d, try) {
		return nil
	}
	if !s.bell.PrepareSleep() {
		try() // frequent calls of Wake must not keep datagrams waiting
		return nil
	}
	s.limit, s.try = d, try
	err := s.poller.SleepUntil(s.done)
	s.bell.Reset()
	return err
}

// pause receives, after a pause if nothing is there. It reports whether that has ended the sleep.
func (s *sleeper) pause(d time.Duration, try func() bool) bool {
	if try() {
		return true
	}
	if s.pacer.sent(s.receiver.last.sends); !s.pacer.streaming() || d >= 0 && d < 2*pauseTime {
		return false
	}
	s.poller.Mute(true)
	s.bell.Sleeps.Add(1)
	t := unix.NsecToTimespec(int64(pauseTime))
	unix.Nanosleep(&t, nil) // a signal only shortens it
	done := try()
	s.pacer.paused(s.receiver.last.packets)
	return done
}

// check reports whether the sleep is over.
func (s *sleeper) check(uintptr) bool {
	s.receiver.misses = 0 // the receives of a sleep are not spinning
	if s.found() || s.receiver.pollUnreported() && s.found() || s.poller.Expired(s.limit) {
		return true
	}
	if s.coalesce {
		s.pacer.slept(time.Now())
		s.pacer.sent(s.receiver.last.sends)
	}
	s.bell.Sleeps.Add(1)
	return false
}

// found receives, and reports whether there were packets or may be more.
func (s *sleeper) found() bool { return s.try() || !s.receiver.last.drained }
