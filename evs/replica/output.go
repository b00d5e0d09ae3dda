package replica

import (
	"errors"
	"fmt"
	"sync"

	"stampede/internal/replication"
)

// output is the copy of the ring that followers read. It has a lock of its own, so that followers do not delay the protocol.
type output struct {
	mu   sync.Mutex
	ring replication.Ring
	more chan struct{} // closed and set to nil when the service emits further events; the next client that reads events makes a new one
}

// publish lets followers see the present events of ring.
func (o *output) publish(ring *replication.Ring) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.more != nil && ring.Last() != o.ring.Last() {
		close(o.more)
		o.more = nil
	}
	o.ring = *ring
}

// read appends some of the events after a position to buf. If there are none yet, more is closed when there may be. The error
// is ErrForgotten if this replica no longer has these events, and ErrConflict if its output up to the position was different.
func (o *output) read(after replication.Position, buf []replication.Event) (events []replication.Event, more <-chan struct{}, err error) {
	o.mu.Lock()
	if o.more == nil {
		o.more = make(chan struct{})
	}
	ring, more := o.ring, o.more
	o.mu.Unlock()
	switch events, err = ring.After(after, buf); {
	case errors.Is(err, replication.ErrDropped):
		err = fmt.Errorf("%w: event %d: %w", ErrForgotten, after.Event, err)
	case err != nil:
		err = conflict{fmt.Errorf("event %d: %w", after.Event, err)}
	}
	return events, more, err
}
