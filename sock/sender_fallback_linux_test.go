package sock

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A blackhole route refuses a train, and is gone before the first of its datagrams, or before a later one.
func TestBriefRefusalKeepsGSO(t *testing.T) {
	k := new(faulty)
	s := openOn(t, k, Config{Bind: home4, DatagramBytes: 1400})
	for _, failedCalls := range []int{1, 0, 1, 5, 5, 5} {
		k.onSend = times(failedCalls, unix.EINVAL)
		mustSend(t, s, batchOf(s.Local(), run(10, 1000, 0)...))
		checkGSO(t, s, ModeOn)
	}
}

func TestGSOIsTriedAgain(t *testing.T) {
	k := new(faulty)
	s := openOn(t, k, Config{Bind: home4, DatagramBytes: 1400})
	k.onSend = always(unix.EIO, isTrain)
	for range maxRefusals {
		transfer(t, s, mustOpen(t, Config{Bind: home4}), run(10, 1000, 0))
	}
	checkGSO(t, s, ModeFallback)
	for _, want := range []Mode{ModeFallback, ModeOn} { // the first retry fails, too
		s.impl.(*nativeSocket).gso.retryAt = time.Unix(1, 0)
		transfer(t, s, mustOpen(t, Config{Bind: home4}), run(10, 1000, 0))
		if d := s.Degradations(); s.Info().GSO.Mode != want || d != nil {
			t.Errorf("after a retry GSO is %v, want %v; degradations %v", s.Info().GSO, want, d)
		}
		k.onSend = nil
	}
}
