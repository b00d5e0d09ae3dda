package main

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"log"

	"stampede/evs"
)

var (
	ordersGroup = evs.GroupNamed("orders")  // Gateways send their orders to this group.
	copiesGroup = evs.GroupNamed("standby") // Its members are the copies that run.
)

// An address identifies a copy among the members of a configuration.
type address struct {
	processor evs.ProcessorID
	handle    uint16
}

// inbox returns a group that only this copy joins. If chunks went to all copies, the donor would have to read its own.
func (a address) inbox() evs.Group {
	return evs.GroupNamed(fmt.Sprintf("standby/%d/%d", a.processor, a.handle))
}

// A message goes from one copy to others. Exactly one of the fields after Round is set.
type message struct {
	Round   roundID
	Report  *report
	Again   bool // The sender has caught up, and asks for a new round.
	Beat    bool // The sender still handles its events.
	Request *request
	Chunk   *chunk
}

// A standby is one copy of the service, whether or not it is the primary now.
type standby struct {
	h      *evs.Handle
	copies int
	log    *log.Logger

	book *book
	term uint64 // the epoch of the last configuration in which the book took orders

	// trusted is false after a start, because this copy may have held answered orders and forgotten them.
	// It becomes true when the copy has the right book, or knows that a majority has it.
	trusted bool

	config       evs.ConfigChange // the last regular configuration
	transitional bool             // whether a Transitional event has followed it
	members      []address        // the members of copiesGroup
	round        round
}

func (s *standby) self() address { return address{s.h.Self().ID, s.h.ID()} }

// join joins copiesGroup last, so that the copy misses nothing once the others know of it.
func (s *standby) join(ctx context.Context) error {
	if err := s.h.Join(ctx, s.self().inbox(), ordersGroup); err != nil {
		return err
	}
	return s.h.Join(ctx, copiesGroup)
}

// run serves until ctx or the handle ends.
func (s *standby) run(ctx context.Context) error {
	if err := s.join(ctx); err != nil {
		return err
	}
	return s.serve(ctx, s.handle)
}

// serve passes the events to handle, and sends the heartbeats in between. So a copy that hangs in an event falls silent.
func (s *standby) serve(ctx context.Context, handle func(context.Context, evs.Event) error) error {
	for {
		interval, cancel := context.WithTimeout(ctx, beatInterval)
		var err error
		for e, failure := range s.h.Events(interval) {
			if err = failure; err == nil {
				err = handle(ctx, e)
			}
			if err != nil {
				break
			}
		}
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			err = s.send(ctx, evs.Agreed, copiesGroup, message{Beat: true})
		}
		if err != nil {
			return err
		}
	}
}

func (s *standby) handle(ctx context.Context, e evs.Event) error {
	switch e.Kind {
	case evs.Transitional:
		s.transitional = true
	case evs.Regular:
		s.config = *e.Config
		s.transitional = false
		return s.begin(ctx, e, s.members)
	case evs.GroupChanged:
		if e.GroupChange.Group != copiesGroup {
			return nil
		}
		s.members = nil
		for _, m := range e.GroupChange.Members {
			s.members = append(s.members, address{m.Processor.ID, m.Handle})
		}
		if e.Number != 0 { // Otherwise a Regular event follows, which begins the round.
			return s.begin(ctx, e, s.members)
		}
	case evs.Deliver:
		if e.Groups()[0] == ordersGroup {
			return s.order(ctx, e)
		}
		return s.receive(ctx, e)
	}
	return nil
}

// order handles an order of a gateway. While the round is not open, all copies drop it, and the gateway repeats it.
func (s *standby) order(ctx context.Context, e evs.Event) error {
	if !s.round.open || e.Guarantee != evs.Safe {
		return nil
	}
	if f := s.round.fetch; f != nil {
		f.kept = append(f.kept, string(e.Payload))
		return nil
	}
	gateway, answer := s.book.enter(string(e.Payload))

	// All copies get a SAFE order that comes before the Transitional event. A later one may exist on this side only,
	// so it gets no answer yet. It is entered nonetheless, because a primary on the other side may have answered it.
	group, err := evs.ParseGroup(gateway)
	if !s.round.primary || s.transitional || answer == "" || err != nil {
		return nil
	}
	return s.h.McastGroups(ctx, evs.FIFO, []evs.Group{group}, []byte(answer))
}

// receive handles the message of a copy.
func (s *standby) receive(ctx context.Context, e evs.Event) error {
	var m message
	if err := gob.NewDecoder(bytes.NewReader(e.Payload)).Decode(&m); err != nil {
		s.log.Printf("dropped a message from host %d: %v", e.Sender, err)
		return nil
	}
	from := address{e.Sender, e.SenderHandle}
	switch {
	case m.Round != s.round.id: // It belongs to an earlier round.
	case m.Report != nil:
		return s.collect(ctx, from, *m.Report)
	case m.Again:
		return s.begin(ctx, e, s.round.members)
	case m.Beat:
		return s.noteBeat(ctx, e, from)
	case m.Request != nil:
		return s.donate(ctx, from, *m.Request)
	case m.Chunk != nil && s.round.fetch != nil:
		return s.take(ctx, *m.Chunk)
	}
	return nil
}

// send sends a message of the present round.
func (s *standby) send(ctx context.Context, g evs.Guarantee, to evs.Group, m message) error {
	m.Round = s.round.id
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(m); err != nil {
		return err
	}
	return s.h.McastGroups(ctx, g, []evs.Group{to}, b.Bytes())
}
