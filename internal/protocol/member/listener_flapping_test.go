package member_test

import (
	"slices"
	"strings"
	"testing"
)

// Each processor says so when datagrams take longer than the failure timeout, whether the others
// are found and lost, or never join. It says so once, and not when one of them has failed. It
// blames no firewall.
func TestFailureTimeoutBelowDelay(t *testing.T) {
	for delay, want := range map[int64]int{0: 0, 50 * ms: 0, 200 * ms: 1, 600 * ms: 1} {
		w := newWorld(t, 1, 3)
		w.delay = delay
		w.start(0, 1, 2)
		found := make([]int, 3)
		for i := range 60 {
			if want == 0 && i%20 == 10 {
				w.start(2) // it was restarted
			}
			w.run(1000*ms, nil)
			for k, n := range w.nodes {
				for _, p := range n.Problems() {
					if strings.Contains(p.What, "than the failure timeout of 300 ms: raise detect") {
						found[k]++
					}
					if strings.Contains(p.What, "firewall") {
						t.Errorf("delay %d ms: processor %d says: %s", delay/ms, k+1, p.What)
					}
				}
			}
		}
		if !slices.Equal(found, []int{want, want, want}) {
			t.Errorf("delay %d ms: reported %d times, want %d", delay/ms, found, want)
		}
	}
}
