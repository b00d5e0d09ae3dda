package member

import (
	"slices"
	"testing"

	"stampede/wire"
)

func TestCountHearers(t *testing.T) {
	row := func(ids ...wire.ProcessorID) []wire.ProcessorID { return ids }
	peers := []*peer{{id: 2, row: peerRow{hears: row(1, 3)}}, {id: 3, row: peerRow{hears: row(2, 5, 9)}}, {id: 5, row: peerRow{hears: row(2, 3)}}}
	if got, want := countHearers(peers, row(2, 3, 7)), []int{1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got, want := countHearers(peers, row(5)), []int{1, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
