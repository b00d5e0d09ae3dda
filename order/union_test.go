package order

import (
	"testing"

	"stampede/wire"
)

// exampleUnion returns the union of the example in recovery.go, of two members that go on without
// the third.
func exampleUnion() (u *Union, ok bool) {
	members := []wire.Member{{ID: 10}, {ID: 20}, {ID: 30}}
	answer := func(stable uint64, prefix uint64, extra uint64) *wire.Answer {
		return &wire.Answer{Position: 9, Stable: stable, Streams: []wire.StreamState{
			{Member: 10}, {Member: 20}, {Member: 30, Prefix: prefix, Extras: []wire.Span{{First: extra, Count: 1}}},
		}}
	}
	return NewUnion(members, []wire.ProcessorID{10, 20}, []*wire.Answer{answer(7, 3, 5), answer(8, 2, 4)})
}

// TestUnion computes which datagrams two members hold together, and which of them holds each.
func TestUnion(t *testing.T) {
	u, ok := exampleUnion()
	if !ok || u.stableLine != 8 || u.knownStable != 8 || !u.obliged[0] || !u.obliged[1] || u.obliged[2] {
		t.Fatalf("%v %+v", ok, u)
	}
	for seq, holders := range [][2]int{1: {0, 1}, 2: {0, 1}, 3: {0, 0}, 4: {1, 1}, 5: {0, 0}, 6: {-1, -1}} {
		if seq == 0 {
			continue
		}
		got := [2]int{u.holder(2, uint64(seq), 0), u.holder(2, uint64(seq), 1)}
		if got != holders || u.has(2, uint64(seq)) != (holders[0] >= 0) {
			t.Errorf("datagram %d: asks %v, want %v", seq, got, holders)
		}
	}
}
