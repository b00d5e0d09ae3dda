package sock

import (
	"net/netip"
	"testing"
	"time"

	"stampede/batch"
)

// A caller that spins reads the address of the last packet without a poll. One that works between its calls polls each
// time, and so finds a packet for the other address at once.
func TestSpinningCallerPollsOnlyNowAndThen(t *testing.T) {
	k, conf := new(faulty), Config{Bind: home4, Group: groupFor()}
	s, other := openOn(t, k, conf), mustOpen(t, conf)
	r, in := s.impl.(*nativeSocket).receiver, make([]batch.Received, 8)
	c := recordCalls(k)
	// spin receives as a caller that spins. sincePoll is the least time that seems to have passed since the last poll.
	spin := func(sincePoll time.Duration) (n int) {
		*c = calls{}
		now := time.Since(r.opened)
		r.misses = spinMisses
		r.lastSpin = now + time.Hour
		r.lastPoll = now - sincePoll
		n, err := s.Receive(in)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	await := func(sincePoll time.Duration) {
		t.Helper()
		for began := time.Now(); spin(sincePoll) == 0; time.Sleep(time.Millisecond) {
			if time.Since(began) > testPatience {
				t.Fatal("the packet is not found")
			}
		}
	}
	for _, to := range []netip.AddrPort{s.Local(), everyone} {
		mustSend(t, other, batchOf(to, run(1, 100, 0)...))
		if n := spin(-time.Hour); c.polls != 0 || len(c.receives) != 1 {
			t.Errorf("%d polls and %d reads soon after a poll", c.polls, len(c.receives))
		} else if n == 0 {
			await(spinPoll)
		}
		mustSend(t, other, batchOf(to, run(1, 100, 0)...))
		await(-time.Hour)
	}
}
