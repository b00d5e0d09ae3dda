package evs

import (
	"testing"

	"stampede/batch"
	"stampede/order"
	"stampede/wire"
)

func TestOnlyDeliveriesForOneSetOfGroupsShareASearch(t *testing.T) {
	sets := []*order.Set{{}, {}}
	a := order.Delivery{Sets: sets, OneSet: true}
	otherSet := order.Delivery{Sets: sets, OneSet: true, Set: 1}
	otherSender := order.Delivery{Sets: []*order.Set{{}}, OneSet: true}
	mixed := order.Delivery{Sets: sets}
	straddler := order.Delivery{Sets: sets, OneSet: true, Message: make([]byte, 200)}
	long := order.Delivery{Sets: sets, OneSet: true, Message: make([]byte, batch.DefaultMinLendBytes)}
	coded := order.Delivery{Sets: sets, OneSet: true, Parts: &order.Parts{Coded: order.Coded{Codec: wire.CodecS2}}}
	for i, c := range []struct {
		list        []order.Delivery
		limit, want int
	}{
		{[]order.Delivery{a, a, a}, 9, 3},
		{[]order.Delivery{a, a, a}, 2, 2},
		{[]order.Delivery{a, a}, 0, 1},
		{[]order.Delivery{a, a, otherSet, a}, 9, 2},
		{[]order.Delivery{a, otherSender}, 9, 1},
		{[]order.Delivery{a, mixed}, 9, 1},
		{[]order.Delivery{mixed, a}, 9, 1},
		{[]order.Delivery{straddler, a, straddler, a}, 9, 4},
		{[]order.Delivery{a, long}, 9, 1},
		{[]order.Delivery{a, coded}, 9, 1},
	} {
		if got := countAlike(c.list, c.limit); got != c.want {
			t.Errorf("case %d: %d deliveries, want %d", i, got, c.want)
		}
	}
}
