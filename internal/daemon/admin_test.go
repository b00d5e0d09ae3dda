package daemon

import (
	"testing"
	"time"
	"unsafe"
)

// TestTimesAfterTheClockWasSet: if the host has set its clock, times from before that are told by the present one.
// Otherwise they do not change.
func TestTimesAfterTheClockWasSet(t *testing.T) {
	begin := time.Now()
	if got := byPresentClock(begin); got != begin {
		t.Errorf("%v has become %v", begin, got)
	}
	*(*uint64)(unsafe.Pointer(&begin)) -= 3600 << 30 // an hour of the wall clock; the monotonic clock stays
	if d := time.Now().Round(0).Sub(begin.Round(0)); d < time.Hour {
		t.Fatalf("the clock was set by %v only: has time.Time another layout?", d)
	}
	if d := time.Now().Round(0).Sub(byPresentClock(begin).Round(0)).Abs(); d > time.Minute {
		t.Errorf("by the present clock it was %v ago", d)
	}
}

// TestLongAnswers: the daemon makes one long answer at a time. It answers the query status also meanwhile.
func TestLongAnswers(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		ask := func(what string) (answered chan error) {
			answered = make(chan error, 1)
			c, err := DialControl(testContext(t), r.socket, "test")
			must(t, err)
			t.Cleanup(func() { c.Close() })
			go func() {
				var answer any
				answered <- c.Query(testContext(t), what, &answer)
			}()
			return answered
		}
		r.s.querying.Lock() // as if another client waited for a long answer
		groups := ask("groups")
		if err := <-ask("status"); err != nil {
			t.Error(err)
		}
		select {
		case err := <-groups:
			t.Errorf("two long answers at a time: %v", err)
		default:
		}
		r.s.querying.Unlock()
		if err := <-groups; err != nil {
			t.Error(err)
		}
	})
}
