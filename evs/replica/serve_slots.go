package replica

import (
	"context"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

// minIdle is how long a connection must have waited for a query before it gives way to another one for queries.
// Without it, busy Readers would keep displacing each other.
const minIdle = 100 * time.Millisecond

// connectionSlots enforces Options.MaxConnections.
type connectionSlots struct {
	limit int

	mu      sync.Mutex
	holders map[*connection]bool
}

// take gives c a slot if one is free, and reports whether c has one.
func (s *connectionSlots) take(c *connection) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.holders) < s.limit {
		s.holders[c] = true
	}
	return s.holders[c]
}

// displace gives c the slot of the connection that has waited longest for a query, and closes that one. Its Reader
// connects again when it needs to, as after idleTimeout. displace reports whether there was such a connection.
func (s *connectionSlots) displace(c *connection, purpose port.Purpose) bool {
	since := time.Now()
	if purpose == port.Queries {
		since = since.Add(-minIdle)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *connection
	for h := range s.holders {
		if t := h.idleSince.Load(); t != nil && !t.After(since) {
			oldest, since = h, *t
		}
	}
	if oldest == nil {
		return false
	}
	oldest.end(context.Canceled)
	go port.Close(oldest.conn) // the program's type of connection may block in Close
	delete(s.holders, oldest)
	s.holders[c] = true
	return true
}

// release frees the slot of c, if it has one.
func (s *connectionSlots) release(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.holders, c)
}
