package chaos

import (
	"testing"
	"time"

	"stampede/internal/verify/diagnosis"
	"stampede/internal/verify/trace"
)

func TestAStopThatLosesSuccessfulSendsIsFound(t *testing.T) {
	const second, stopped = int64(time.Second), int64(20 * time.Second)
	// Host 2 begins 10 sends, so 9 have succeeded. Host 1 delivers some of them.
	hosts := func(delivered uint64) []history {
		one, two := &life{}, &life{}
		sender := trace.Processor{ID: 2, Incarnation: 7}
		one.add(&trace.Event{Time: second, Kind: trace.Change, View: trace.Regular, Members: []uint32{1, 2, 3}}, trace.Agreed)
		for n := uint64(1); n <= 10; n++ {
			e := trace.Event{Time: stopped + int64(n), Who: sender, Kind: trace.Send, Message: trace.Message{Sender: sender, Number: n}}
			two.add(&e, trace.Agreed)
			if n <= delivered {
				e.Kind = trace.Deliver
				one.add(&e, trace.Agreed)
			}
		}
		one.add(&trace.Event{Time: stopped + second, Kind: trace.Change, View: trace.Regular, Members: []uint32{1, 3}}, trace.Agreed)
		return []history{{host: 1, lives: []*life{one}}, {host: 2, lives: []*life{two}}, {host: 3}}
	}
	own := Done{Kind: Leave, Hosts: []int{2}, Began: stopped, Ended: stopped + 2*second}
	before := func(f Fault) []Done { return []Done{{Fault: f, Began: stopped - second, Ended: stopped - 1}} }
	during := func(f Fault) []Done { return []Done{{Fault: f, Began: stopped + 1}} }
	claim := func(c diagnosis.Claim) []logged { return []logged{{Claim: c, about: 1, at: stopped}} }
	for _, c := range []struct {
		what      string
		delivered uint64
		done      []Done
		claims    []logged
		judged    int
		wrong     bool
	}{
		{what: "all have arrived", delivered: 10, judged: 1},
		{what: "the last send may have failed", delivered: 9, judged: 1},
		{what: "one is lost", delivered: 8, wrong: true},
		{what: "the receiver has restarted", delivered: 8, done: before(Fault{Kind: Kill, Hosts: []int{1}}), wrong: true},
		{what: "a third host is killed", delivered: 8, done: during(Fault{Kind: Kill, Hosts: []int{3}}), wrong: true},
		{what: "the machine is a little busy", delivered: 8, claims: claim(diagnosis.Claim{Kind: diagnosis.Starved}), wrong: true},
		{what: "the stopping host is killed", delivered: 8, done: during(Fault{Kind: Kill, Hosts: []int{2}})},
		{what: "a partition has just ended", delivered: 8, done: before(Fault{Kind: Partition, Groups: [][]int{{1}, {2, 3}}})},
		{what: "the receiver was silent", delivered: 8, claims: claim(diagnosis.Claim{Kind: diagnosis.Silence})},
	} {
		judged, err := checkStops(&Options{}, []stop{{host: 2, at: stopped}}, append(c.done, own), hosts(c.delivered), c.claims)
		if judged != c.judged || (err != nil) != c.wrong {
			t.Errorf("%s: %d stops were judged: %v", c.what, judged, err)
		}
	}
}
