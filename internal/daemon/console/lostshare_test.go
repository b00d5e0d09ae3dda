package console

import "testing"

func TestLostShare(t *testing.T) {
	for want, c := range map[string][2]uint64{"": {0, 0}, "0%": {0, 9}, "0.25%": {1, 400}, "100%": {9, 9}, "<0.001%": {1, 1e9}} {
		if got := lostShare(c[0], c[1]); got != want {
			t.Errorf("%d of %d: %q, want %q", c[0], c[1], got, want)
		}
	}
}
