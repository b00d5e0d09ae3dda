package netmodel

import "testing"

func TestAQueueTellsWhoseTrafficDelaysAndDrops(t *testing.T) {
	line := Line{Rate: 8, Buffer: 4} // a byte takes a second
	var q Queue
	q.add(0, line, 2)
	for _, c := range []struct {
		now   int64
		bytes int
		want  Fate
	}{
		{0, 1, Fate{Own: 1e9, Foreign: 2e9}},
		{0, 2, Fate{Lost: ForeignTraffic}},
		{3e9, 3, Fate{Own: 3e9}},
		{3e9, 2, Fate{Lost: OwnTraffic}},
	} {
		if got := q.Offer(c.now, line, c.bytes); got != c.want {
			t.Errorf("%d bytes at %d: got %+v, want %+v", c.bytes, c.now, got, c.want)
		}
	}
}
