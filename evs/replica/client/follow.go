package client

import (
	"context"
	"fmt"
	"iter"

	"stampede/internal/replication/port"
)

// Position is a place in the events of a service. The zero value is before the first event.
type Position struct {
	// History is the history that the position belongs to. An empty one is not checked.
	History string `json:"history"`
	// Event is the number of an event. The service counts from 1, across all topics.
	Event uint64 `json:"event"`
	// Sum is a checksum of all events up to that one. A sum of 0 is not checked.
	Sum uint32 `json:"sum"`
}

// Event is what the machine has emitted. The caller may keep Data.
type Event struct {
	Position Position
	Topic    uint64
	Data     []byte
}

// Follow returns the events after a position that have one of the topics, and waits for further ones. No topics means all that this client
// may see. Follow moves to another replica when one fails, without gaps or duplicates. An error is the last item.
// Its Event has only the Position at which to resume, which can be later than that of the last event: see Options.Passed.
//
// The service never waits for a follower, and keeps only its latest events. After ErrForgotten, query the state with a
// Reader, and follow from the position of the answer.
func Follow(ctx context.Context, o Options, after Position, topics ...uint64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		at := after
		if err := follow(ctx, o, &at, topics, yield); err != nil {
			yield(Event{Position: at}, err)
		}
	}
}

// follow advances the position. It returns nil when yield returns false.
func follow(ctx context.Context, o Options, at *Position, topics []uint64, yield func(Event, error) bool) error {
	if len(topics) > port.MaxTopics {
		return fmt.Errorf("%w: %d topics, and at most %d are possible: follow all topics instead", ErrInvalid, len(topics), port.MaxTopics)
	}
	d, err := newDialer(o)
	if err != nil {
		return err
	}
	history, err := parseHistory(at.History)
	if err != nil {
		return err
	}
	for {
		conn, err := d.connect(ctx, port.Hello{Purpose: port.Follow, History: history, Number: at.Event, Sum: at.Sum, Topics: topics})
		if err != nil {
			return err
		}
		history, at.History = conn.welcome.History, conn.history
		if again, err := conn.events(ctx, at, o.Passed, yield); !again {
			return err
		}
	}
}

// events yields events and advances the position until the connection fails, and closes it. It reports whether to connect again.
func (c *conn) events(ctx context.Context, at *Position, passed func(Position), yield func(Event, error) bool) (again bool, err error) {
	defer c.close()
	for {
		f, err := c.frames.Read(port.MaxFrame)
		if codeOf(err) == port.Invalid {
			return false, fmt.Errorf("%w: %v", ErrInvalid, err)
		}
		if err != nil || f.Type == port.TypeError || ctx.Err() != nil {
			return true, nil // the answer to the next hello decides whether to give up
		}
		if (f.Type == port.TypeEvent || f.Type == port.TypeHeartbeat) && f.Number() > at.Event {
			at.Event, at.Sum = f.Number(), f.Sum()
			if f.Type == port.TypeEvent && !yield(Event{*at, f.Topic(), f.Body()}, nil) {
				return false, nil
			}
			if f.Type == port.TypeHeartbeat && passed != nil {
				passed(*at)
			}
		}
	}
}
