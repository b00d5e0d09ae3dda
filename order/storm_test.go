package order

import "testing"

func TestStormDetector(t *testing.T) {
	const second = 1_000_000_000
	for _, c := range []struct {
		name             string
		nacks, datagrams int64 // per second
		want             bool
	}{
		{"requests outnumber data", 20_000, 3000, true},
		{"a lossy member under load", 20_000, 30_000, false},
		{"a lossy member of an idle cluster", 400, 0, false},
	} {
		var d stormDetector
		var now int64
		for ; now < 10*second; now += second / c.nacks {
			d.note(now, uint64(now*c.datagrams/second))
		}
		if got := d.isStorm(now); got != c.want {
			t.Errorf("%s: isStorm = %v, want %v", c.name, got, c.want)
		}
		if d.isStorm(now + stormMemory) {
			t.Errorf("%s: the storm outlasts its requests", c.name)
		}
	}
}
