package main

import (
	"cmp"
	"context"
	"slices"

	"stampede/evs"
)

// A round lasts from one change of the configuration or of the copies to the next. Each copy first reports its book.
// All get the same reports, so all choose the same book and the same primary.
type round struct {
	id      roundID
	members []address          // the copies that take part: all, except those that have fallen silent
	reports map[address]report // nil unless the copy waits for reports

	beats int             // how many heartbeats the members have sent in this round
	heard map[address]int // the value of beats at each member's last heartbeat

	open     bool     // whether a majority has the chosen book, so that orders are accepted
	primary  bool     // whether this copy answers them
	snapshot []string // the chosen book as it was at the last report, if this copy had it
	fetch    *fetch   // set while this copy fetches the chosen book
}

// A roundID names the event that has begun a round. Sender and Number are 0 for a Regular event.
type roundID struct {
	Config evs.ConfigID
	Sender evs.ProcessorID
	Number uint64
}

// A report describes the book of a copy, and says whether its daemon has the quorum.
type report struct {
	Quorate bool
	Trusted bool
	Term    uint64
	Orders  int
	Digest  string
}

// begin starts a round. That abandons any transfer, so a donor's death needs no rule of its own.
func (s *standby) begin(ctx context.Context, e evs.Event, members []address) error {
	s.round = round{id: roundID{s.config.ID, e.Sender, e.Number}, members: members, heard: map[address]int{}}
	switch {
	case len(members) > s.copies:
		s.log.Printf("waiting: %d programs are in the group standby, but -copies is %d", len(members), s.copies)
	case !slices.Contains(members, s.self()): // This copy was silent, or has not seen its own join yet.
	default:
		s.round.reports = map[address]report{}
		own := report{Quorate: s.config.Quorate, Trusted: s.trusted, Term: s.term, Orders: len(s.book.orders), Digest: s.book.digest()}
		return s.send(ctx, evs.Safe, copiesGroup, message{Report: &own})
	}
	return nil
}

// collect notes a report, and decides the round if that was the last.
func (s *standby) collect(ctx context.Context, from address, r report) error {
	if s.round.reports == nil {
		return nil
	}
	s.round.reports[from] = r
	if len(s.round.reports) < len(s.round.members) {
		return nil
	}
	reports := s.round.reports
	s.round.reports = nil
	return s.decide(ctx, reports)
}

// decide chooses the book and the primary.
func (s *standby) decide(ctx context.Context, reports map[address]report) error {
	var best report
	trusted, quorate := 0, false
	for _, a := range s.round.members {
		r := reports[a]
		if best.Digest == "" || cmp.Or(cmp.Compare(r.Term, best.Term), cmp.Compare(r.Orders, best.Orders)) > 0 {
			best = r
		}
		if r.Trusted {
			trusted++
		}
		quorate = quorate || r.Quorate
	}
	// Daemons that expect different hosts can disagree about the quorum, but all copies must decide alike.
	if !quorate {
		if s.config.Counted {
			s.log.Print("waiting: no quorum; too few daemons are connected")
		} else {
			s.log.Print("waiting: no quorum; each daemon needs the setting expect")
		}
		return nil
	}
	// Each answered order is in a majority of the books, so any majority has it, unless a copy has forgotten it.
	// The quorum cannot tell that, because it counts daemons.
	if trusted <= s.copies/2 && len(reports) < s.copies {
		s.log.Printf("waiting for more copies: %d of %d have a book", trusted, s.copies)
		return nil
	}

	var holders []address
	for _, a := range s.round.members {
		if reports[a].Digest == best.Digest {
			holders = append(holders, a)
		}
	}
	term := best.Term
	s.round.open = len(holders) > s.copies/2
	if s.round.open {
		term = s.config.ID.Epoch
		s.trusted = true
	}
	if !slices.Contains(holders, s.self()) {
		// The last holder is a standby if there is one, so the transfer does not delay the answers.
		return s.startFetch(ctx, holders[len(holders)-1], best.Orders, term)
	}
	s.term = term
	s.trusted = true
	s.round.snapshot = s.book.snapshot()
	s.round.primary = s.round.open && holders[0] == s.self()
	switch {
	case s.round.primary:
		s.log.Printf("primary with %v", s.book)
	case s.round.open:
		s.log.Printf("standby with %v", s.book)
	default:
		s.log.Print("waiting until a majority has the book")
	}
	return nil
}
