package member

import (
	"slices"
	"testing"

	"stampede/wire"
)

// TestLongPartsDoNotCount checks that a partSet takes only parts that fit a short datagram.
func TestLongPartsDoNotCount(t *testing.T) {
	var p partSet
	if p.add(0, 2, make([]byte, shortDatagram+1)) || !p.add(0, 2, make([]byte, shortDatagram)) {
		t.Errorf("%d parts", p.count)
	}
}

// TestPartsAreMergedQuickly checks that an answer in very many parts is not copied for each of
// them.
func TestPartsAreMergedQuickly(t *testing.T) {
	parts := make([]wire.Answer, 1000)
	for i := range parts {
		first := 3 + 2*uint64(i)
		sent := wire.Answer{Proposal: wire.ConfigID{Rep: 1}, Streams: []wire.StreamState{{Member: 2, Extras: []wire.Span{{First: first, Count: 1}}}}}
		if v := parts[i].Parse(sent.AppendTo(nil)); v != wire.OK {
			t.Fatal(v)
		}
	}
	allocations := testing.AllocsPerRun(1, func() {
		whole := parts[0]
		whole.Streams = slices.Clone(whole.Streams)
		for i := range parts[1:] {
			if !mergeAnswer(&whole, &parts[1+i]) {
				t.Fatalf("part %d does not belong to the answer", 1+i)
			}
		}
	})
	if allocations > 100 {
		t.Errorf("%v allocations", allocations)
	}
}
