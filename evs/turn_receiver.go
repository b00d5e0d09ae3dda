package evs

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"stampede/internal/kernel/poll"
)

// A goroutine that would block in Receive can wait for the network itself, and run the passes until it has events.
// Then an arrival wakes one thread instead of two. But no pass runs while the program handles the events. So the
// loop's goroutine lends the loop only to a receiver that has been prompt for a while, and takes it back when the
// receiver is late, when its context ends, or when any other call blocks or polls.

const (
	// A receiver is prompt if it blocks again within promptTime, in ns, and after at most promptEvents. That delays a
	// pass about as much as waking a thread does. More work is better done in parallel with the loop.
	promptTime   = 50_000
	promptEvents = 32
	// promptStreak is how often in a row a receiver must be prompt before it gets the loop.
	promptStreak = 16

	// maxAbsence is how long a receiver may leave the loop unused before the loop's goroutine resumes.
	maxAbsence = 500 * time.Microsecond
	// absencePenalty is the number of blocking receives that do not count as prompt after a receiver with the lease
	// was late, less those in which it had the lease. So a program that is often late rarely delays a pass.
	absencePenalty = 256
)

// receiver identifies a series of blocking receives.
type receiver struct {
	handle *local
	done   <-chan struct{} // of their context
}

// lease decides which receiver may borrow the loop. Any goroutine may call its methods.
type lease struct {
	earned atomic.Bool // whether streak has reached promptStreak

	mu       sync.Mutex
	receiver receiver // the last one that has blocked
	streak   int      // how often in a row it was prompt; negative during a penalty
	granted  bool     // whether the loop's goroutine has lent it the loop
	held     int      // blocking receives since the last grant, up to absencePenalty
}

// noteBlock notes that r is about to block. It reports whether r has earned the lease, and whether that was granted.
func (s *lease) noteBlock(r receiver, prompt bool) (earned, granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.streak < 0 || prompt && r == s.receiver:
		s.setStreak(min(s.streak+1, promptStreak))
		s.held = min(s.held+1, absencePenalty)
	case s.granted && r == s.receiver:
		s.setStreak(s.held - absencePenalty)
	default:
		s.setStreak(0)
	}
	s.receiver = r
	return s.streak == promptStreak, s.granted
}

// grant grants the lease, if a receiver has earned it.
func (s *lease) grant() (r receiver, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.granted = s.streak == promptStreak
	s.held = 0
	return s.receiver, s.granted
}

// revoke ends the lease and the streak. It reports whether the lease was granted. penalty is the number of
// blocking receives that do not count for the next streak.
func (s *lease) revoke(penalty int) (granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	granted = s.granted
	s.setStreak(min(s.streak, -penalty))
	return granted
}

// setStreak is called with the lock held.
func (s *lease) setStreak(n int) {
	s.streak = n
	s.granted = s.granted && n == promptStreak
	s.earned.Store(n == promptStreak)
}

// lendToReceiver leaves the passes to the receiver that has earned the lease, until that ends. Only the loop's
// goroutine calls it.
func (t *turn) lendToReceiver() {
	// With a single P there is no second thread to wake, and the alarm's thread would take that P for a while.
	if !t.simulated && runtime.GOMAXPROCS(0) == 1 || t.openAlarm() != nil {
		t.lease.revoke(absencePenalty)
		return
	}
	takeSignal(t.recalled)
	takeSignal(t.absent)
	r, ok := t.lease.grant()
	if !ok || t.needsGoroutine() {
		t.lease.revoke(0)
		return
	}
	t.mailbox.net.Wake() // a pass is due, and the receiver begins with a wait
	t.alarm.Set(maxAbsence)
	t.lent <- t.loop
	r.handle.rouse()

	penalty := 0
	select {
	case <-t.recalled:
	case <-r.done:
	case <-t.absent:
		penalty = absencePenalty
	}
	t.lease.revoke(penalty)
	r.handle.rouse()
	<-t.lent
	t.alarm.Stop()
}

// openAlarm opens t.alarm at its first use.
func (t *turn) openAlarm() (err error) {
	switch {
	case t.alarm != nil:
	case t.simulated:
		t.alarm = poll.NewRuntimeAlarm(t.noteAbsence)
	default:
		t.alarm, err = poll.NewKernelAlarm(t.noteAbsence)
	}
	return err
}

func (t *turn) noteAbsence() { signal(t.absent) }

// tryReceive runs passes until the handle of r is roused, if r can borrow the loop. If it returns false, another
// goroutine runs them, and the caller must block.
func (t *turn) tryReceive(r receiver, prompt bool) bool {
	earned, granted := t.lease.noteBlock(r, prompt && t.lends && !t.needsGoroutine())
	switch {
	case !earned:
		t.resume()
		return false
	case !granted:
		t.mailbox.wakeIfRunning() // so that the loop's goroutine grants the lease
		return false
	}
	l := borrow(t.lent)
	if l == nil {
		return false
	}
	t.alarm.Stop()
	if err := l.runUntilRoused(r.handle); err != nil {
		t.fail(err)
	}
	t.alarm.Set(maxAbsence)
	t.lent <- l
	return true
}
