package chaos

import (
	"testing"
	"time"

	"stampede/internal/verify/diagnosis"
)

func TestHealthyHostsThatArePartedAreFound(t *testing.T) {
	const second, parted = int64(time.Second), int64(5 * time.Second)
	// Host 1 goes on alone. Host 2 sends nothing for the given time before that, and 3 is dead.
	hosts := func(pause time.Duration) []history {
		one, two := &life{first: 1, last: 9 * second}, &life{first: 1, last: 9 * second}
		for at := int64(1); at < 9*second; at += second / 100 {
			if one.sent = append(one.sent, at); at < parted-int64(pause) || at > parted {
				two.sent = append(two.sent, at)
			}
		}
		one.changes = []change{{second, false, []uint32{1, 2, 3}}, {parted, true, []uint32{1}}, {parted, false, []uint32{1}}}
		return []history{{host: 1, lives: []*life{one}}, {host: 2, lives: []*life{two}}, {host: 3}}
	}
	recent := func(f Fault) Done { return Done{Fault: f, Began: parted - second, Ended: parted - second/2} }
	for _, c := range []struct {
		what  string
		done  Done
		pause time.Duration
		wrong bool
	}{
		{"another host is killed", recent(Fault{Kind: Kill, Hosts: []int{3}}), 0, true},
		{"another host is cut off", recent(Fault{Kind: Partition, Groups: [][]int{{1, 2}, {3}}}), 0, true},
		{"a short pause", recent(Fault{Kind: Pause, Hosts: []int{2}, Last: 50 * time.Millisecond}), 50 * time.Millisecond, true},
		{"an old partition", Done{Kind: Partition, Groups: [][]int{{1}, {2, 3}}, Began: 1, Ended: second}, 0, true},
		{"a partition", recent(Fault{Kind: Partition, Groups: [][]int{{1}, {2, 3}}}), 0, false},
		{"a broken link to a third host", recent(Fault{Kind: Link, Hosts: []int{3}, Others: []int{2}}), 0, false},
		{"the host leaves", recent(Fault{Kind: Leave, Hosts: []int{2}}), 0, false},
		{"the machine stops the host", recent(Fault{Kind: Kill, Hosts: []int{3}}), 400 * time.Millisecond, false},
	} {
		if err := checkParted(&Options{}, []Done{c.done}, hosts(c.pause), nil, 8*second); (err != nil) != c.wrong {
			t.Errorf("%s: %v", c.what, err)
		}
	}
	// Host 2 goes on queueing messages while its processor is stopped.
	for _, c := range []struct {
		about int
		at    int64
		wrong bool
	}{{2, parted - second/10, false}, {3, parted - second/10, true}, {2, second, true}} {
		claim := logged{Kind: diagnosis.Silence, host: 1, about: c.about, at: c.at}
		if err := checkParted(&Options{}, nil, hosts(0), []logged{claim}, 8*second); (err != nil) != c.wrong {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
