package chaos

import (
	"slices"
	"testing"
	"time"

	"stampede/internal/verify/diagnosis"
)

func TestFaultsOfLinksLeaveOneThatWorks(t *testing.T) {
	for _, links := range []int{2, 3} {
		for _, overlap := range []bool{false, true} {
			all := Schedule(&Options{Hosts: 4, Links: links, Duration: time.Hour, Rest: 1500 * time.Millisecond, Faults: LinkKinds(), Overlap: overlap})
			hit := map[int]bool{}
			for i, f := range all {
				hit[f.On] = true
				broken := map[int]bool{}
				for _, earlier := range all[:i+1] {
					if earlier.end()+arpTime > f.At {
						broken[earlier.On] = true
					}
				}
				if len(broken) == links || f.On < 1 || f.On > links {
					t.Fatalf("%v at %v leaves none of %d links", &f, f.At, links)
				}
			}
			if len(hit) != links {
				t.Errorf("faults hit only the links %v of %d", hit, links)
			}
		}
	}
}

func TestEventDuringFaultOfOneLinkIsFound(t *testing.T) {
	const second, event = int64(time.Second), int64(5 * time.Second)
	hosts := func(pause time.Duration) []history {
		l := &life{first: 1, last: 9 * second, changes: []change{{second, false, []uint32{1, 2}}, {event, false, []uint32{1, 2}}}}
		for at := int64(1); at < 9*second; at += second / 200 {
			l.sent = append(l.sent, at)
		}
		l.sent = slices.DeleteFunc(l.sent, func(at int64) bool { return at > event-int64(pause) && at < event })
		return []history{{host: 1, lives: []*life{l}}}
	}
	cable := Done{Kind: Cable, Hosts: []int{2}, On: 1, Began: 2 * second}
	kill := func(at int64) Done { return Done{Kind: Kill, Hosts: []int{2}, Began: at} }
	claim := func(k diagnosis.Kind) []logged { return []logged{{Kind: k, at: event}} }
	for _, c := range []struct {
		what    string
		done    []Done
		pause   time.Duration
		claims  []logged
		wrong   bool
		excused int
	}{
		{"a cable", []Done{cable}, 0, nil, true, 0},
		{"a cable, and a member that seems silent", []Done{cable}, 0, claim(diagnosis.Silence), true, 0},
		{"a later crash", []Done{cable, kill(6 * second)}, 0, nil, true, 0},
		{"an earlier crash", []Done{cable, kill(4 * second)}, 0, nil, false, 0},
		{"the machine stops a host", []Done{cable}, 400 * time.Millisecond, nil, false, 1},
		{"the machine stops a loop", []Done{cable}, 0, claim(diagnosis.Stall), false, 1},
	} {
		if excused, err := checkSteady(&Options{Rate: 200}, c.done, hosts(c.pause), c.claims, 8*second); (err != nil) != c.wrong || excused != c.excused {
			t.Errorf("%s: %d, %v", c.what, excused, err)
		}
	}
}
