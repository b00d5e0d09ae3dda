package member_test

import (
	"strings"
	"testing"
)

// TestOtherSettingsAreNamed: each side reports a difference once, and shows it in its status until
// it is corrected.
func TestOtherSettingsAreNamed(t *testing.T) {
	w := newWorld(t, 1, 4)
	w.start(0, 1, 3)
	w.detect = 2000 * ms
	w.start(2)
	w.meet(0, 1, 2, 3)
	w.nodes[3] = nil
	w.meet(0, 1, 2)
	for i, want := range map[int]string{0: "has detect = 2s, this processor 300ms", 2: "has detect = 300ms, this processor 2s"} {
		var got []string
		for _, p := range w.nodes[i].Problems() {
			if strings.Contains(p.What, "give all the same") {
				got = append(got, p.What)
			}
		}
		if len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("processor %d reports %q, want once %q", i+1, got, want)
		}
	}
	if s := w.nodes[0].Others(w.now, nil); s[0].Differs != "" || !strings.Contains(s[1].Differs, "detect") {
		t.Errorf("status: %+v", s)
	}
	w.detect = 0
	w.start(2)
	w.meet(0, 1, 2)
	if s := w.nodes[0].Others(w.now, nil); s[1].Differs != "" {
		t.Errorf("after the correction, processor 3 %s", s[1].Differs)
	}
}
