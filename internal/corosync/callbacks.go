package corosync

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"stampede/evs"
	"stampede/internal/corosync/abi"
)

// reasons has the value of cpg_reason_t for each reason of the processor.
var reasons = [...]uint32{evs.JoinedGroup: 1, evs.LeftGroup: 2, evs.ProcessorFailed: 3, evs.ProcessorJoined: 4, evs.HandleClosed: 5, evs.ProcessorLeft: 5}

// callbacks converts the events of a handle to those of libcpg. The processor's loop does that, so callbacks does not use the
// service's lock.
type callbacks struct {
	seq atomic.Uint64 // Seq of the newest ring of which the program may know

	mu sync.Mutex
	// memberships are those whose end was not delivered yet, oldest first. There are several if a program leaves and joins
	// without waiting for its callbacks.
	memberships []membership
	ring        abi.Record // the event of the present ring; its Code is 0 before the first
	stopping    bool       // the daemon has left the cluster
}

// membership is the time of a connection in a group.
type membership struct {
	key         evs.Group
	name        string
	self        evs.Member
	handle      uint16
	initialRing bool // the ring is still to be reported, after the first change of the group
}

// expect notes that the handle is about to join a group.
func (k *callbacks) expect(m membership) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.memberships = append(k.memberships, m)
}

// retract undoes the last expect.
func (k *callbacks) retract() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.memberships = k.memberships[:len(k.memberships)-1]
}

// AppendEvent appends the records for an event of a CPG connection's handle that is not a message. There may be none, or several.
// It does not block.
func (c *Conn) AppendEvent(b []byte, e *evs.Event) []byte {
	k := &c.callbacks
	k.mu.Lock()
	defer k.mu.Unlock()
	if e.Config != nil { // a transitional configuration has the next epoch, and comes before the changes of groups
		k.seq.Store(e.Config.ID.Epoch)
	}
	switch {
	case k.stopping:
	case e.Kind == evs.Regular:
		return k.appendRing(b, e.Config)
	case e.Kind == evs.GroupChanged && len(k.memberships) > 0 && e.GroupChange.Group == k.memberships[0].key:
		return k.appendChange(b, e.GroupChange)
	}
	return b
}

// appendRing appends a new ring. A handle's first event is not a change, but the configuration in which it was opened.
func (k *callbacks) appendRing(b []byte, c *evs.ConfigChange) []byte {
	first, ids := k.ring.Code == 0, nodeIDs(c.Members)
	k.ring = abi.Record{Code: abi.EventCPGRing, Words: append([]uint32{ids[0], uint32(c.ID.Epoch), uint32(c.ID.Epoch >> 32)}, ids...)}
	if first {
		return b
	}
	return appendEvent(b, k.ring)
}

func (k *callbacks) appendChange(b []byte, c *evs.GroupChange) []byte {
	m := &k.memberships[0]
	ends := slices.ContainsFunc(c.Left, func(x evs.GroupMember) bool { return x.Processor == m.self && x.Handle == m.handle })
	if c.Reason == evs.ProcessorLeft {
		// The programs of a daemon that stops end one after the other. They themselves only lose their connections.
		k.stopping = ends
		for i := 0; i < len(c.Left) && !ends; i++ {
			b = appendEvent(b, changeEvent(m.name, c.Reason, slices.Concat(c.Members, c.Left[i+1:]), c.Left[i:i+1], nil))
		}
		return b
	}
	b = appendEvent(b, changeEvent(m.name, c.Reason, c.Members, c.Left, c.Joined))
	if m.initialRing {
		b, m.initialRing = appendEvent(b, k.ring), false
	}
	if ends {
		k.memberships = k.memberships[1:]
	}
	return b
}

func changeEvent(name string, why evs.Reason, members, left, joined []evs.GroupMember) abi.Record {
	members = sortedByPID(members)
	words := appendAddresses([]uint32{uint32(len(members)), uint32(len(left)), uint32(len(joined))}, members, 0)
	words = appendAddresses(appendAddresses(words, left, reasons[why]), joined, reasons[why])
	for _, m := range members {
		words = append(words, uint32(m.Handle))
	}
	return abi.Record{Code: abi.EventCPGChange, Words: words, Data: []byte(name)}
}

// sortedByPID returns a copy of members, sorted by nodeid and pid.
func sortedByPID(members []evs.GroupMember) []evs.GroupMember {
	return slices.SortedFunc(slices.Values(members), func(a, b evs.GroupMember) int {
		return cmp.Or(cmp.Compare(a.Processor.ID, b.Processor.ID), cmp.Compare(uint32(a.PID), uint32(b.PID)))
	})
}

// appendAddresses appends three words for each member: nodeid, pid and last.
func appendAddresses(words []uint32, members []evs.GroupMember, last uint32) []uint32 {
	for _, m := range members {
		words = append(words, uint32(m.Processor.ID), uint32(m.PID), last)
	}
	return words
}
