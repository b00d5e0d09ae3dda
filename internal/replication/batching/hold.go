package batching

import (
	"cmp"
	"slices"
)

// Callers that get their results often give the next commands at once. The first of these would get a batch of its
// own, and all others would wait for its fsync as well as theirs. So on disk a lane is held while its source takes the
// results of a batch: only full batches are submitted. Readers hold lanes too, so that their next reads share a round trip.

// holdTime is how long a lane is held if its source is slow to take the results.
const holdTime = 1_000_000

// wakeTime is how long a lane of the kind Calls or Reads is held for each caller, if that is more than holdTime. A thousand
// goroutines do not all run within holdTime.
const wakeTime = 10_000

// Hold is called before the given number of results is handed to a source that waits for them. It reports whether the
// lane is held, in which case the source calls Release when it has taken them.
func (l *Lane[T]) Hold(now int64, results int) bool {
	s := l.scheduler
	if !s.config.Disk || results < 2 {
		return false
	}
	s.advance(now)
	if !l.Held() {
		l.heldUntil = s.now + holdTime
		if l.kind == Calls || l.kind == Reads {
			l.heldUntil = max(l.heldUntil, s.now+int64(results)*wakeTime)
		}
		i, _ := slices.BinarySearchFunc(s.holds, l.heldUntil+1, func(h *Lane[T], t int64) int { return cmp.Compare(h.heldUntil, t) })
		s.holds = slices.Insert(s.holds, i, l)
		l.update()
	}
	return true
}

// HoldDeadline returns when the hold expires, or Never if no requests wait for that.
func (l *Lane[T]) HoldDeadline() int64 {
	if l.state != held {
		return Never
	}
	return l.heldUntil
}

// Held reports whether the lane submits only full batches.
func (l *Lane[T]) Held() bool { return l.heldUntil != 0 }

// Collects reports whether the lane's batch still waits for the end of a hold. If it does after a further request,
// Scheduler.Next need not follow that request.
func (l *Lane[T]) Collects(now int64) bool { return l.state == held && now < l.heldUntil }

// Release ends the hold, if there is one. The last batch of a stream then counts as full, because its program has sent
// all that it has. In a lane of the kind Calls it stays open: the callers of a batch that is under way may join it.
func (l *Lane[T]) Release() {
	if !l.Held() {
		return
	}
	l.heldUntil = 0
	l.scheduler.holds = without(l.scheduler.holds, l)
	if l.kind == Stream && len(l.waiting) > 0 {
		l.waiting[len(l.waiting)-1].closed = true
	}
	l.update()
}

// expireHolds releases the lanes whose time is over.
func (s *Scheduler[T]) expireHolds() {
	for len(s.holds) > 0 && s.holds[0].heldUntil <= s.now {
		s.holds[0].Release()
	}
}

// holdDeadline returns the end of the first hold that delays the commands of a stream, whose program may never take
// its results. Other holds expire with the next event, unless their source sets a timer for Lane.HoldDeadline.
func (s *Scheduler[T]) holdDeadline() int64 {
	for _, l := range s.holds {
		if l.kind == Stream && l.state == held {
			return l.heldUntil
		}
	}
	return Never
}
