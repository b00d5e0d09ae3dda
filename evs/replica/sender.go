package replica

import (
	"errors"
	"sync"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/replication"
	"stampede/internal/replication/journal"
)

// sender has the messages that could not be sent at once: there was no room in the send queue, or a part of a
// snapshot must be read first.
type sender struct {
	*lifetime
	service string
	handle  *evs.Handle
	store   *store
	wake    chan struct{}

	mu       sync.Mutex
	waiting  []replication.Message  // messages in the order in which they were added, so that a flood of commands cannot starve the parts of a snapshot
	messages int                    // number of messages in waiting that are not parts of a snapshot
	groups   map[uint32][]evs.Group // cached group on which each replica listens, by processor ID; key 0 is the group of all

	// The snapshot that is being sent, and a buffer for its parts. Only the goroutine of run uses them.
	snapshot *journal.Snapshot
	buffer   []byte
}

// add sends messages now, as far as that is possible without waiting, and queues the rest. Parts of a snapshot are always
// queued. Other messages may overtake those parts, but not each other.
func (s *sender) add(messages []replication.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range messages {
		switch m := &messages[i]; {
		case m.Part.Bytes != 0:
		case s.messages > 0, friend.Of(s.handle).WouldWait(len(m.Head) + len(m.Body)),
			s.handle.TryMcastGroups(evs.Guarantee(m.Guarantee), s.to(m), m.Head, m.Body) != nil:
			s.messages++
		default:
			continue
		}
		s.waiting = append(s.waiting, messages[i])
		notify(s.wake)
	}
}

// to returns the groups for a message. The caller holds s.mu.
func (s *sender) to(m *replication.Message) []evs.Group {
	g := s.groups[m.To]
	if g == nil {
		g = []evs.Group{groupOf(s.service, m.To)}
		s.groups[m.To] = g
	}
	return g
}

// groupOf returns the group to which the replica on one processor listens, or for 0 that of all replicas.
func groupOf(service string, id uint32) evs.Group {
	if id == 0 {
		return evs.GroupNamed(replication.GroupOfAll(service))
	}
	return evs.GroupNamed(replication.GroupOf(service, id))
}

// run sends what waits, until the replica ends.
func (s *sender) run() {
	defer s.closeSnapshot()
	for {
		s.mu.Lock()
		// A message stays in the list until it is sent, so that no later one overtakes it.
		if len(s.waiting) == 0 {
			s.mu.Unlock()
			s.closeSnapshot() // if a later one has replaced it, the disk has its room back now
			select {
			case <-s.wake:
				continue
			case <-s.stopped.Done():
				return
			}
		}
		m := s.waiting[0]
		to := s.to(&m)
		s.mu.Unlock()

		body, ok := m.Body, true
		if m.Part.Bytes != 0 {
			body, ok = s.readPart(&m.Part)
		}
		if ok {
			err := evs.ErrWouldBlock
			for errors.Is(err, evs.ErrWouldBlock) {
				err = s.handle.McastGroups(s.stopped, evs.Guarantee(m.Guarantee), to, m.Head, body)
			}
			if s.stopped.Err() != nil {
				return
			}
		}
		s.mu.Lock()
		if m.Part.Bytes == 0 {
			s.messages--
		}
		s.waiting[0] = replication.Message{} // frees its memory
		s.waiting = s.waiting[1:]
		s.mu.Unlock()
	}
}

func (s *sender) closeSnapshot() {
	if s.snapshot != nil {
		s.snapshot.Close()
		s.snapshot = nil
	}
}

// readPart returns a part of a snapshot, or false if there is another snapshot by now.
func (s *sender) readPart(p *replication.Part) ([]byte, bool) {
	if s.snapshot == nil || s.snapshot.Info.Index != p.Snapshot.Index || s.snapshot.Info.Sum != p.Snapshot.Sum {
		s.closeSnapshot()
		var err error
		if s.snapshot, err = s.store.OpenSnapshot(p.Snapshot); err != nil {
			return nil, false
		}
	}
	if len(s.buffer) < p.Bytes {
		s.buffer = make([]byte, p.Bytes)
	}
	n, _ := s.snapshot.ReadAt(s.buffer[:p.Bytes], p.Offset)
	if n < p.Bytes || p.Offset+int64(n) == p.Snapshot.Bytes {
		notify(s.store.suspect) // the receiver does not report damage, but would ask for the same file for ever
	}
	return s.buffer[:n], n == p.Bytes
}
