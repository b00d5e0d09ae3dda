package rtt

import (
	"math"
	"testing"
)

const ms = 1_000_000

// estimates are those of member 1.
type estimates struct{ mean, smoothed, latest, median, recentMin, confirmedMin int64 }

func check(t *testing.T, s *Stats, want estimates) {
	t.Helper()
	got := estimates{s.Mean(), s.Smoothed(1), s.Latest(1), s.Median(1), s.RecentMin(1), s.ConfirmedMin(1)}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOneLateSampleRaisesNeitherMedianNorMinimum(t *testing.T) {
	s := New(3, ms, false)
	for range 7 {
		s.Add(0, 1, ms)
	}
	s.Add(0, 1, 9*ms)
	check(t, s, estimates{mean: 2 * ms, smoothed: 2 * ms, latest: 9 * ms, median: ms, recentMin: ms, confirmedMin: ms})
}

func TestOtherMembersMoveOnlyTheMean(t *testing.T) {
	s := New(3, ms, false)
	s.Add(0, 2, 9*ms)
	check(t, s, estimates{mean: 2 * ms, recentMin: Unknown})
	if got := s.Farthest(); got != 9*ms {
		t.Errorf("the farthest member is %d ns away, want 9 ms", got)
	}
}

func TestMinimumLastsASecondOrTenSamples(t *testing.T) {
	for interval, want := range map[int64]int64{20 * ms: 1000 * ms, 1000 * ms: 10_000 * ms} {
		s := New(2, ms, false)
		s.Add(0, 1, ms)
		now := int64(0)
		for s.RecentMin(1) == ms && now <= want {
			now += interval
			s.Add(now, 1, 5*ms)
		}
		if now != want {
			t.Errorf("with a sample every %d ns, the minimum lasted %d ns, want %d", interval, now, want)
		}
	}
}

func TestShorterSampleCountsInFullIfSamplesAreRare(t *testing.T) {
	for rare, want := range map[bool]int64{false: 8 * ms, true: ms} {
		s := New(2, 9*ms, rare)
		s.Add(0, 1, 9*ms)
		s.Add(0, 1, ms)
		check(t, s, estimates{mean: 8 * ms, smoothed: want, latest: ms, recentMin: ms, confirmedMin: ms})
	}
}

func TestInheritedMinimumIsConfirmedByASample(t *testing.T) {
	last := New(3, ms, false)
	last.Add(0, 2, ms)
	s := New(2, 2*ms, false)
	s.Inherit(1, last, 2)
	check(t, s, estimates{mean: 2 * ms, recentMin: ms})
	s.Add(0, 1, 2*ms)
	check(t, s, estimates{mean: 2 * ms, smoothed: 2 * ms, latest: 2 * ms, recentMin: ms, confirmedMin: ms})
}

func TestAbsurdSamplesAreIgnoredOrCapped(t *testing.T) {
	s := New(2, 1000*ms, true)
	s.Add(0, 1, math.MinInt64)
	check(t, s, estimates{mean: 1000 * ms, recentMin: Unknown})
	s.Add(0, 1, math.MaxInt64)
	check(t, s, estimates{mean: 1000 * ms, smoothed: 1000 * ms, latest: math.MaxInt32, recentMin: Unknown})
}
