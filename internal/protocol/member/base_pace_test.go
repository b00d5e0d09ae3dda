package member

import (
	"net/netip"
	"slices"
	"testing"

	"stampede/wire"
)

// TestPace: a processor that is late repeats less often, but only in a large cluster, and only
// while it is late.
func TestPace(t *testing.T) {
	for _, c := range []struct {
		known      int
		late, want int64
	}{{8, 50 * ms, 20 * ms}, {9, 0, 20 * ms}, {9, 4 * ms, 20 * ms}, {9, 30 * ms, 120 * ms}, {9, 60_000 * ms, 150 * ms}} {
		b := newProcessor().base
		for range 200 {
			b.setPace(c.late, c.known)
			b.setPace(-ms, c.known) // an arrival says nothing
		}
		if got := b.joinInterval; got > c.want || got < c.want-ms {
			t.Errorf("%d processors, %d ms late: interval %d ms, want %d", c.known, c.late/ms, got/ms, c.want/ms)
		}
		if late := c.want > 20*ms; late != (b.multicastTimeout() > 375*ms) {
			t.Errorf("%d processors, %d ms late: multicast may be missing for %d ms", c.known, c.late/ms, b.multicastTimeout()/ms)
		}
		for range 200 {
			b.setPace(0, c.known)
		}
		if b.joinInterval != 20*ms {
			t.Errorf("%d processors, on time again: interval %d ms", c.known, b.joinInterval/ms)
		}
	}
}

// TestChallengesInLargeClusters: an address gets one Challenge in three join intervals.
func TestChallengesInLargeClusters(t *testing.T) {
	for known, want := range map[int]int{8: 12, 9: 4} {
		c := newProcessor().challenges
		c.setPace(0, known)
		for now := int64(1000 * ms); now < 1240*ms; now += 20 * ms {
			for host := range byte(100) {
				c.ask(now, nil, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, host}), 7000), 0)
			}
			c.Counters.Challenges += uint64(len(c.outbox.replies))
			c.outbox.replies = nil
		}
		if got := int(c.Counters.Challenges); got != 100*want {
			t.Errorf("%d processors: %d Challenges for 100 addresses, want %d for each", known, got, want)
		}
	}
}

// TestLargeAttemptsSendLess: what is meant for one goes to all only after several failures.
// A member that repeats its answer gets one part of the State.
func TestLargeAttemptsSendLess(t *testing.T) {
	for members, want := range map[int]struct {
		toAll []int
		parts int
	}{8: {[]int{1, 2, 3, 4, 5, 6, 7}, 3}, 9: {[]int{3, 4, 5, 6, 7}, 1}} {
		f := newProcessor().formation
		f.attempt.members, f.attempt.published = make([]wire.ProposedMember, members), partSetOf(make([][]byte, 3))
		f.queueState(there)
		var toAll []int
		for f.failedAttempts = range 8 {
			if f.wayTo(there) != there {
				toAll = append(toAll, f.failedAttempts)
			}
		}
		if !slices.Equal(toAll, want.toAll) || len(f.outbox.replies) != want.parts {
			t.Errorf("%d members: to all after %v failures, %d parts; want %v", members, toAll, len(f.outbox.replies), want)
		}
	}
}
