package main

import (
	"cmp"
	"slices"
	"time"

	"stampede/evs/replica"
)

// side says whether an order buys or sells.
type side int

const (
	buy side = iota
	sell
)

func (s side) String() string { return [...]string{"buy", "sell"}[s] }

// order is an offer to trade at a price or a better one.
type order struct {
	ID       uint64 // unique number of the order; an older order has a lower one
	Gateway  uint64
	Side     side
	Quantity int64 // quantity of the order that is not traded yet
	Price    int64
	Expires  int64 // time at which the order expires, in ns since 1970 on the replicas' agreed clock
}

// cost is the price of an order for the one that trades with it, which is negative if that one sells.
func (o *order) cost() int64 { return [...]int64{buy: -o.Price, sell: o.Price}[o.Side] }

// rank sorts the orders of one side so that the one that trades first is last: by price, and then by age.
func rank(a, b *order) int { return cmp.Or(cmp.Compare(b.cost(), a.cost()), cmp.Compare(b.ID, a.ID)) }

// book holds the orders that wait for a trade.
type book struct {
	orders map[uint64]*order
	sides  [2][]*order    // indexed by side, and sorted by rank, because changes near the end of a slice move the fewest elements
	expiry replica.Timers // the ids are those of the orders
}

func newBook() book { return book{orders: map[uint64]*order{}} }

func (b *book) add(s *replica.Step, o *order) {
	i, _ := slices.BinarySearchFunc(b.sides[o.Side], o, rank)
	b.orders[o.ID], b.sides[o.Side] = o, slices.Insert(b.sides[o.Side], i, o)
	b.expiry.Set(s, o.ID, time.Unix(0, o.Expires))
}

// take takes a quantity from an order in the book, publishes what is left, and removes the order if that is nothing.
func (b *book) take(s *replica.Step, o *order, quantity int64) {
	if o.Quantity -= quantity; o.Quantity == 0 {
		i, _ := slices.BinarySearchFunc(b.sides[o.Side], o, rank)
		b.sides[o.Side] = slices.Delete(b.sides[o.Side], i, i+1)
		delete(b.orders, o.ID)
		b.expiry.Set(s, o.ID, time.Time{})
	}
	s.Emit(feedTopic, describe(nil, o))
}

// match returns the order with which o trades next, or nil.
func (b *book) match(o *order) *order {
	if others := b.sides[1-o.Side]; len(others) > 0 && others[len(others)-1].cost()+o.cost() <= 0 {
		return others[len(others)-1]
	}
	return nil
}

// list returns all orders: the buyers with the best price last, and then the sellers in the same way.
func (b *book) list() []*order { return slices.Concat(b.sides[:]...) }
