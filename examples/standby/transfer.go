package main

import (
	"context"

	"stampede/evs"
)

// chunkBytes keeps a chunk below the default limit for a message, 1 MiB.
const chunkBytes = 512 << 10

// A request asks the donor for the orders of its snapshot from an index on.
type request struct{ From int }

// A chunk is the donor's answer.
type chunk struct{ Orders []string }

// A fetch is a transfer of the chosen book to this copy. The copy asks for one chunk at a time. So its queue at the
// daemon cannot overflow, however large the book is, and the donor handles orders between two chunks.
type fetch struct {
	donor  address
	orders int    // how many orders the snapshot has
	term   uint64 // the term of the finished book

	book *book    // The old book stays until this one is complete, because the donor may die.
	kept []string // the orders that have come since the snapshot
}

func (s *standby) startFetch(ctx context.Context, donor address, orders int, term uint64) error {
	s.log.Printf("fetching %d orders from host %d", orders, donor.processor)
	s.round.fetch = &fetch{donor: donor, orders: orders, term: term, book: newBook()}
	return s.take(ctx, chunk{})
}

// donate answers a request. The request is AGREED, so it comes after the last report, at which the snapshot was taken.
func (s *standby) donate(ctx context.Context, to address, r request) error {
	if r.From < 0 || r.From >= len(s.round.snapshot) {
		return nil
	}
	rest := s.round.snapshot[r.From:]
	n := 0
	for size := 0; n < len(rest) && size < chunkBytes; n++ {
		size += len(rest[n])
	}
	return s.send(ctx, evs.FIFO, to.inbox(), message{Chunk: &chunk{rest[:n]}})
}

// take enters a chunk, and then asks for the next one or finishes the transfer.
func (s *standby) take(ctx context.Context, c chunk) error {
	f := s.round.fetch
	for _, order := range c.Orders {
		f.book.enter(order)
	}
	if have := len(f.book.orders); have < f.orders {
		return s.send(ctx, evs.Agreed, f.donor.inbox(), message{Request: &request{From: have}})
	}
	for _, order := range f.kept {
		f.book.enter(order)
	}
	s.book = f.book
	s.term = f.term
	s.trusted = true
	s.round.fetch = nil
	if s.round.open {
		s.log.Printf("standby with %v", s.book)
		return nil
	}
	return s.send(ctx, evs.Agreed, copiesGroup, message{Again: true})
}
