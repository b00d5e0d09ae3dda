package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"stampede/evs"
	"stampede/internal/replication"
)

// delayedAck is the acknowledgement of a spinning replica for its own commands. No caller here waits for it, and a
// datagram of its own would occupy the polling goroutine just when the acknowledgements of the others arrive. So it
// leaves with the driver's next step, and then shares a datagram with a command or a stamp.
type delayedAck struct {
	messages []replication.Message // empty, or the acknowledgement; the driver's lock guards it
	due      atomic.Int64          // time at which the acknowledgement must leave; 0 if there is none
}

// maxAckDelay is a little more than the round trip of a local network.
const maxAckDelay = 100 * time.Microsecond

// areOwnOrdered reports whether all events are messages of one processor, and one has the agreed order.
func areOwnOrdered(events []evs.Event, self uint32) bool {
	for i := range events {
		if e := &events[i]; e.Kind != evs.Deliver || uint32(e.Sender) != self {
			return false
		}
	}
	return slices.ContainsFunc(events, func(e evs.Event) bool { return e.Guarantee == evs.Agreed })
}

// send sends the messages of a step, after a delayed acknowledgement. The caller holds d.mu.
func (d *driver) send(messages []replication.Message, mayDelay bool) {
	a := &d.ack
	if len(a.messages) > 0 {
		d.sender.add(a.messages)
		a.messages = a.messages[:0]
		a.due.Store(0)
	}
	if mayDelay && len(messages) == 1 && messages[0].Guarantee == replication.Unordered && !d.core.HasBacklog() {
		a.messages = append(a.messages, messages[0])
		a.due.Store(d.now() + int64(maxAckDelay))
	} else if len(messages) > 0 {
		d.sender.add(messages)
	}
}

// sendOverdueAck sends a delayed acknowledgement for which no step has come in time.
func (d *driver) sendOverdueAck() {
	if due := d.ack.due.Load(); due != 0 && d.now() >= due {
		d.sendDelayedAck()
	}
}

// sendDelayedAck sends the delayed acknowledgement now, if there is one.
func (d *driver) sendDelayedAck() {
	if d.ack.due.Load() != 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.send(nil, false)
	}
}
