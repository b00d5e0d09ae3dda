package ipcclient

import (
	"maps"
	"sync"
	"sync/atomic"

	"stampede/wire"
)

// leaves remembers where in the stream of events the program has left groups, until it has received that far. Otherwise
// a new join would bring back the unread messages from before the leave, and then a gap.
//
// A position is the number of bytes of all earlier events. The answer to a leave has one.
type leaves struct {
	last    atomic.Uint64 // position of the latest leave
	reached atomic.Uint64 // position before which the program has received all events

	mu      sync.Mutex
	at      map[wire.Group]uint64 // position of each group's latest leave
	pruneAt int                   // length of at from which note removes what the program has passed
}

func (l *leaves) note(groups []wire.Group, position uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at == nil {
		l.at = map[wire.Group]uint64{}
	}
	for _, g := range groups {
		l.at[g] = position
	}
	l.last.Store(position)
	if len(l.at) >= l.pruneAt {
		reached := l.reached.Load()
		maps.DeleteFunc(l.at, func(_ wire.Group, at uint64) bool { return at <= reached })
		l.pruneAt = 2 * len(l.at)
	}
}

// PrecedesLeave reports whether the program has left any group after the last record that Next has returned.
func (r *Records) PrecedesLeave() bool { return r.start < r.leaves.last.Load() }

// PrecedesLeaveOf is PrecedesLeave for one group.
func (r *Records) PrecedesLeaveOf(g wire.Group) bool {
	r.leaves.mu.Lock()
	defer r.leaves.mu.Unlock()
	return r.start < r.leaves.at[g]
}

// noteReached lets leaves forget what lies before the next event.
func (r *Records) noteReached() {
	if r.Run.Done() {
		r.leaves.reached.Store(r.end)
	} else {
		r.leaves.reached.Store(r.start)
	}
}
