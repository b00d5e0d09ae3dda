package member_test

import (
	"strings"
	"testing"

	"stampede/wire"
)

// Each side reports a difference once, and shows it in its status until it is corrected. No configuration is needed for that.
func TestMemberThatExpectsOthersIsNamed(t *testing.T) {
	type ids = []wire.ProcessorID
	w := newWorld(t, 1, 3)
	w.initial = ids{1, 2, 3}
	w.start(0, 1, 2)
	w.meet(0, 1, 2)
	w.skipEvents()
	for _, c := range []struct {
		ids   ids
		count int
		want  string
	}{
		{ids{3, 2, 1}, 3, ""},
		{ids{3}, 1, "has a list of 1 in expect, this processor a list of 3 in expect"},
		{ids{2, 3, 4}, 3, "has other ids in expect"},
		{nil, 4, "has expect = 4, this processor a list of 3"},
		{nil, 3, ""},
		{ids{1, 2, 3}, 3, ""},
	} {
		w.nodes[2].SetExpected(w.now, c.ids, c.count)
		w.run(3000*ms, nil)
		others, reports := w.nodes[0].Others(w.now, nil), min(len(c.want), 1)
		if got := others[1].Differs; !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || others[0].Differs != "" {
			t.Errorf("with %v and %d: %+v", c.ids, c.count, others)
		}
		for i := range 3 {
			if n := w.reports(i, "set the same expect"); n != reports {
				t.Errorf("with %v and %d, processor %d has made %d reports", c.ids, c.count, i+1, n)
			}
		}
		if w.newEvents(0) != "" {
			t.Errorf("with %v and %d, there is a new configuration", c.ids, c.count)
		}
	}
}
