package corosync

import (
	"cmp"
	"slices"
	"sync"

	"stampede/evs"
	"stampede/internal/corosync/abi"
)

// reasons has the value of cpg_reason_t for each reason of the processor.
var reasons = [...]uint32{evs.JoinedGroup: 1, evs.LeftGroup: 2, evs.ProcessorFailed: 3, evs.ProcessorJoined: 4, evs.HandleClosed: 5, evs.ProcessorLeft: 5}

// callbacks is the state for converting the events of a handle to those of libcpg. The processor's loop converts them, and must
// not wait for the service's lock.
type callbacks struct {
	mu sync.Mutex
	// memberships are the program's group memberships whose end was not delivered yet, oldest first. There are several if
	// the program leaves and joins without waiting for its callbacks.
	memberships []membership
	ring        []byte // encoded libcpg event that reports the current configuration (Corosync's ring); nil before the first one
}

// membership lasts from a program's call of cpg_join until the change in which the program leaves.
type membership struct {
	key         evs.Group
	name        string
	self        evs.Member
	handle      uint16
	initialRing bool // whether the program is still due a callback with the current configuration, after the group's first change
}

// encodedChange has the events of libcpg for a change of a group. They are the same for all members.
type encodedChange struct {
	change *evs.GroupChange
	events []byte
}

// beginJoin notes that the handle is about to join a group.
func (k *callbacks) beginJoin(m membership) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.memberships = append(k.memberships, m)
}

// cancelJoin undoes the last beginJoin.
func (k *callbacks) cancelJoin() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.memberships = k.memberships[:len(k.memberships)-1]
}

// Convert returns the encoded events of libcpg for an event of the connection's handle that is not a message. There may be none, or
// several, and the caller must not change them. Convert does not block.
//
// If end is set, the daemon has left the cluster, and the other hosts no longer count the program as a member. It must get no
// further event or message, and learns of this by losing its connection.
func (c *Conn) Convert(e *evs.Event) (events []byte, end bool) {
	k := &c.callbacks
	k.mu.Lock()
	defer k.mu.Unlock()
	// A transitional configuration has the next epoch, and comes before the changes of groups.
	if e.Config != nil && e.Config.ID.Epoch > c.s.known.Load() {
		c.s.known.Store(e.Config.ID.Epoch)
	}
	if e.Kind == evs.Regular {
		c.s.regular.Store(max(e.Config.ID.Epoch, c.s.regular.Load()))
		return k.enterRing(e.Config), false
	}
	if e.Kind != evs.GroupChanged || len(k.memberships) == 0 || e.GroupChange.Group != k.memberships[0].key {
		return nil, false
	}
	m, change := &k.memberships[0], e.GroupChange
	leaves := slices.ContainsFunc(change.Left, func(x evs.GroupMember) bool { return x.Processor == m.self && x.Handle == m.handle })
	if leaves && change.Reason == evs.ProcessorLeft {
		return nil, true
	}
	events = c.s.eventsOf(change, m.name)
	if m.initialRing {
		events, m.initialRing = slices.Concat(events, k.ring), false
	}
	if leaves {
		k.memberships = k.memberships[1:]
	}
	return events, false
}

// enterRing returns the event of a new ring. It returns nil for a handle's first configuration, which is the one in which the handle
// was opened, and not a change.
func (k *callbacks) enterRing(c *evs.ConfigChange) []byte {
	first, ids := k.ring == nil, nodeIDs(c.Members)
	k.ring = appendEvent(nil, abi.Record{Code: abi.EventCPGRing, Words: append([]uint32{ids[0], uint32(c.ID.Epoch), uint32(c.ID.Epoch >> 32)}, ids...)})
	if first {
		return nil
	}
	return k.ring
}

// eventsOf encodes a change of a group once for all its members on this host. With hundreds of members, encoding it for each would
// stop the processor's loop for longer than the failure timeout.
func (s *Service) eventsOf(c *evs.GroupChange, name string) (events []byte) {
	if last := s.lastChange.Load(); last != nil && last.change == c {
		return last.events
	}
	if c.Reason == evs.ProcessorLeft { // as in Corosync, the programs of a daemon that stops end one after the other
		members := sortedByPID(slices.Concat(c.Members, c.Left))
		for i, gone := range c.Left {
			members = slices.DeleteFunc(members, func(m evs.GroupMember) bool { return m.Handle == gone.Handle && m.Processor == gone.Processor })
			events = appendChange(events, name, c.Reason, members, c.Left[i:i+1], nil)
		}
	} else {
		events = appendChange(nil, name, c.Reason, sortedByPID(c.Members), c.Left, c.Joined)
	}
	s.lastChange.Store(&encodedChange{c, events})
	return events
}

// appendChange appends an abi.EventCPGChange.
func appendChange(b []byte, name string, why evs.Reason, members, left, joined []evs.GroupMember) []byte {
	words := appendAddresses([]uint32{uint32(len(members)), uint32(len(left)), uint32(len(joined))}, members, 0)
	words = appendAddresses(appendAddresses(words, left, reasons[why]), joined, reasons[why])
	for _, m := range members {
		words = append(words, uint32(m.Handle))
	}
	return appendEvent(b, abi.Record{Code: abi.EventCPGChange, Words: words, Data: []byte(name)})
}

// sortedByPID returns a copy of members, sorted by nodeid and pid.
func sortedByPID(members []evs.GroupMember) []evs.GroupMember {
	return slices.SortedFunc(slices.Values(members), func(a, b evs.GroupMember) int {
		return cmp.Or(cmp.Compare(a.Processor.ID, b.Processor.ID), cmp.Compare(uint32(a.PID), uint32(b.PID)))
	})
}

// appendAddresses appends three words for each member: its nodeid, its pid, and third.
func appendAddresses(words []uint32, members []evs.GroupMember, third uint32) []uint32 {
	for _, m := range members {
		words = append(words, uint32(m.Processor.ID), uint32(m.PID), third)
	}
	return words
}
