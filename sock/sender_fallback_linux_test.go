package sock

import (
	"net/netip"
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

// The kernel refuses the trains to one kind of destination, and takes those to the other.
func TestOnlyTrainsToTheGroupDecideAboutItsGSO(t *testing.T) {
	l := newLab(t, 2)
	to := openAt(t, &l.Hosts[1], rawConfig(Native))
	for _, c := range []struct {
		refused, taken netip.AddrPort
		want           Mode
	}{
		{to.Local(), everyone, ModeOn},
		{everyone, to.Local(), ModeFallback},
	} {
		k := new(faulty)
		var s *Socket
		must(t, l.Hosts[0].Enter(func() { s = openOn(t, k, rawConfig(Native)) }))
		for range maxRefusals {
			k.onSend = nil
			mustSend(t, s, batchOf(c.taken, run(10, 1000, 0)...))
			k.onSend = always(unix.EIO, isTrain)
			mustSend(t, s, batchOf(c.refused, run(10, 1000, 0)...))
		}
		if c.want == ModeOn {
			mustSend(t, s, batchOf(c.refused, run(10, 1000, 0)...)) // the second refusal in a row
		}
		checkGSO(t, s, c.want)
	}
}
