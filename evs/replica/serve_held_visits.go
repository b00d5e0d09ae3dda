package replica

import (
	"maps"
	"sync"
	"time"

	"stampede/internal/replication/port"
)

const (
	// returnTime is for how long a refused client is expected back. It covers a round of several silent addresses.
	returnTime = 5 * time.Second
	// maxVisitors limits the memory. Further clients count as returning, so that none is refused for ever.
	maxVisitors = 4096
)

// visitor identifies a client as far as its hello allows. The clients of one host that have no session look alike.
type visitor struct {
	host    string
	session port.Session
}

// heldVisits remembers the clients that a held replica has refused. The zero value is ready for use.
type heldVisits struct {
	mu        sync.Mutex
	refusedAt map[visitor]time.Time
	prunedAt  time.Time
}

// note notes a hello, and reports whether it is the client's first one, which is to be refused. Each refusal admits one return.
func (h *heldVisits) note(v visitor, now time.Time) (isFirst bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.prunedAt) > returnTime {
		maps.DeleteFunc(h.refusedAt, func(_ visitor, at time.Time) bool { return now.Sub(at) > returnTime })
		h.prunedAt = now
	}
	at, known := h.refusedAt[v]
	if known && now.Sub(at) <= returnTime || len(h.refusedAt) >= maxVisitors {
		delete(h.refusedAt, v)
		return false
	}
	if h.refusedAt == nil {
		h.refusedAt = map[visitor]time.Time{}
	}
	h.refusedAt[v] = now
	return true
}
