package node

import (
	"context"
	"fmt"
	"time"

	"stampede/evs"
	"stampede/internal/verify/trace"
)

// recorder writes the trace, if there is one. Only the receiving goroutine uses config and
// event.
type recorder struct {
	w      *trace.Writer // writer of the trace file; nil if no trace is recorded
	began  time.Time
	self   trace.Processor
	group  evs.Group
	names  []string // group names to record for a message that was sent only to the node's group; cached to avoid allocations
	config trace.Config
	event  trace.Event // scratch event, reused for each delivery that is recorded
}

func openRecorder(path string, group evs.Group) (*recorder, error) {
	r := &recorder{began: time.Now(), group: group, names: []string{trace.GroupName(group)}}
	if path == "" {
		return r, nil
	}
	var err error
	r.w, err = trace.Open(path)
	return r, err
}

func (r *recorder) close() error {
	if r.w == nil {
		return nil
	}
	return r.w.Close()
}

// write writes an event, with the time and the processor. It is safe for concurrent use.
func (r *recorder) write(e *trace.Event) error {
	if r.w == nil {
		return nil
	}
	// Somebody may set the clock meanwhile.
	e.Time, e.Who = r.began.Add(time.Since(r.began)).UnixNano(), r.self
	return r.w.Write(e)
}

// send records a message that is about to be sent. The event is in the file when send
// returns.
func (r *recorder) send(number uint64, g evs.Guarantee) error {
	return r.write(&trace.Event{
		Kind: trace.Send, Message: trace.Message{Sender: r.self, Number: number},
		Guarantee: trace.Guarantee(g - evs.Unordered), Groups: r.names,
	})
}

func (r *recorder) deliver(e *evs.Event) error {
	names := r.names
	if groups := e.Groups(); len(groups) != 1 || groups[0] != r.group {
		names = nil
		for _, g := range groups {
			names = append(names, trace.GroupName(g))
		}
	}
	r.event = trace.Event{
		Kind: trace.Deliver, Message: messageOf(e), Guarantee: trace.Guarantee(e.Guarantee - evs.Unordered),
		Groups: names, Config: r.config,
	}
	return r.write(&r.event)
}

// change records a configuration. Messages that are delivered between a transitional
// event and the regular one belong to the old configuration.
func (r *recorder) change(c *evs.ConfigChange) error {
	e := trace.Event{
		Kind: trace.Change, View: trace.Regular, Config: configOf(c.ID), From: configOf(c.From),
		Members: ids(c.Members), Left: ids(c.Left), Joined: ids(c.Joined),
	}
	if c.Kind == evs.Transitional {
		e.View = trace.Transitional
	} else {
		r.config = e.Config
	}
	return r.write(&e)
}

func (r *recorder) changeGroup(c *evs.GroupChange) error {
	e := trace.Event{Kind: trace.Members, Group: trace.GroupName(c.Group), Reason: c.Reason.String()}
	for _, m := range c.Members {
		e.Programs = append(e.Programs, fmt.Sprintf("%d.%d.%d", m.Processor.ID, m.Processor.Incarnation, m.Handle))
	}
	return r.write(&e)
}

func configOf(id evs.ConfigID) trace.Config {
	return trace.Config{Epoch: id.Epoch, Rep: uint32(id.Rep)}
}

func messageOf(e *evs.Event) trace.Message {
	return trace.Message{Sender: trace.Processor{ID: uint32(e.Sender), Incarnation: e.Incarnation}, Number: e.Number}
}

func ids(members []evs.Member) []uint32 {
	list := make([]uint32, len(members))
	for i, m := range members {
		list[i] = uint32(m.ID)
	}
	return list
}

// receive takes events until the handle is closed, and returns why it ended.
func (n *node) receive() error {
	buf := make([]evs.Event, 256)
	for {
		k, err := n.awaitEvents(buf)
		if err != nil {
			return err
		}
		for i := range buf[:k] {
			if err := n.take(&buf[i]); err != nil {
				return err
			}
		}
		if k < len(buf) && n.record.w != nil { // nothing more has come
			if err := n.record.w.Flush(); err != nil {
				return err
			}
		}
	}
}

// awaitEvents waits for events, and stores them in buf.
func (n *node) awaitEvents(buf []evs.Event) (k int, err error) {
	if !n.o.Poll {
		return n.h.Receive(context.Background(), buf)
	}
	for k == 0 && err == nil {
		k, err = n.h.Poll(buf)
	}
	return k, err
}

func (n *node) take(e *evs.Event) error {
	switch e.Kind {
	case evs.Regular, evs.Transitional:
		return n.record.change(e.Config)
	case evs.GroupChanged:
		return n.record.changeGroup(e.GroupChange)
	case evs.Deliver:
	default:
		return nil
	}
	count, ok := countOf(e.Payload, e.Number)
	if !ok && n.record.w != nil { // the trace would be wrong
		return fmt.Errorf("node: message %v does not carry its count: does another program send to this group?", messageOf(e))
	}
	e.Number = count
	if err := n.record.deliver(e); err != nil {
		return err
	}
	if e.Sender == n.h.Self().ID {
		if n.own++; n.own == n.o.Count {
			n.count()
		}
	}
	if n.delivered++; n.delivered == n.o.Deliver {
		n.stop()
	}
	return nil
}
