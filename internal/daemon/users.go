package daemon

import (
	"fmt"
	"time"

	"stampede/evs"
	"stampede/internal/ipc"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/protocol/groups"
	"stampede/wire"
)

// userCount counts the resources that one user's clients hold.
type userCount struct {
	connections, handles int
	room                 int // bytes that all of the user's clients together have reserved in the processor's announcement of programs and groups
}

// extraConnections is the number of connections allowed beyond Policy.MaxClients, for
// queries and for programs that have not said hello. Operators get as many again, so
// that no one can lock them out. One user gets half of them beyond Policy.MaxUserClients.
const extraConnections = 64

// isFull reports whether there are too many connections for one more of peer. s.mu is held,
// so operators are recognized without a look into the system's accounts.
func (s *Server) isFull(peer ipcio.Credentials) bool {
	p := s.policy.Load()
	free := min(p.MaxClients+extraConnections-len(s.clients), p.MaxUserClients+extraConnections/2-s.users[peer.UID].connections)
	if free <= 0 && (p.Admin.lists(peer) || isTrusted(peer)) {
		free += extraConnections
	}
	return free <= 0
}

// countUser adds to the numbers of a user. s.mu is held.
func (s *Server) countUser(uid uint32, connections, handles int) {
	u := s.users[uid]
	u.connections += connections
	u.handles += handles
	if s.users[uid] = u; u == (userCount{}) {
		delete(s.users, uid)
	}
}

// addHandle counts a new handle of a user. It returns a refusal if there are too many.
func (s *Server) addHandle(uid uint32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.policy.Load()
	if s.handles >= p.MaxClients {
		return refuse(ipc.StatusTooManyClients, "this daemon has %d clients, which is its limit (max-clients)", s.handles)
	}
	if n := s.users[uid].handles; n >= p.MaxUserClients {
		return refuse(ipc.StatusTooManyClients, "uid %d has %d clients, which is the limit for one user (max-user-clients)", uid, n)
	}
	s.handles++
	s.peakHandles = max(s.peakHandles, s.handles)
	s.countUser(uid, 0, 1)
	return nil
}

// removeHandle undoes addHandle.
func (s *Server) removeHandle(uid uint32) {
	s.mu.Lock()
	s.handles--
	s.countUser(uid, 0, -1)
	if s.peakHandles >= manyClients && s.handles <= s.peakHandles/2 && !s.collecting {
		s.collecting = true
		time.AfterFunc(time.Second, s.collect) // waits a second, so that one collection serves several clients that end together
	}
	s.mu.Unlock()
}

// reserveGroups reserves room for n groups that a client has joined, in place of what it had. It
// returns an error if its user may not have so much.
//
// All programs of a processor share this room, because it tells others of all of them in one profile.
// One user gets half of it, or more if Policy.MaxUserClients is more than half of all clients.
func (s *Server) reserveGroups(c *client, n int) error {
	room := 0
	if n > 0 {
		room = groups.ProgramBytes + len(c.name) + n*wire.GroupBytes
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p, u := s.policy.Load(), s.users[c.peer.UID]
	most := max(wire.MaxProfileBytes/2, wire.MaxProfileBytes/p.MaxClients*min(p.MaxUserClients, p.MaxClients))
	if room > c.room && u.room+room-c.room > most {
		return fmt.Errorf("%w: the programs of uid %d have filled their room of %d KiB, in which each joined group takes %d bytes (max-user-clients)",
			evs.ErrTooManyGroups, c.peer.UID, most>>10, wire.GroupBytes)
	}
	u.room += room - c.room
	c.room, s.users[c.peer.UID] = room, u
	return nil
}
