package worker

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"stampede/evs"
)

// In a run with several groups, message n of a host goes to group n modulo the number of groups.
//
// By default, each host has a handle and a Load for each group, and each group is checked alone. The first Load sends
// all messages of the host, and at the end a marker to each group. With Workload.OneHandle, a single Load receives all
// groups. It checks the order across them, and so needs only one marker.

// SequenceBytes is the smallest size of a message that carries its whole sequence number, which tells its group.
const SequenceBytes = 8

func (w *Workload) groups() int { return max(1, w.Groups) }

// Handles returns the number of handles among which each client divides the groups.
func (w *Workload) Handles() int {
	if w.OneHandle {
		return 1
	}
	return w.groups()
}

// groupsOf returns the groups of a run. evs.c gives them the same names.
func groupsOf(w *Workload) []evs.Group {
	all := []evs.Group{evs.GroupNamed("bench")}
	for n := 2; n <= w.groups(); n++ {
		all = append(all, evs.GroupNamed(fmt.Sprint("bench-", n)))
	}
	return all
}

// joinGroups opens the handles of a client, and joins their groups. It returns the open handles even with an error.
func joinGroups(ctx context.Context, w *Workload, open func() (*evs.Handle, error)) (handles []*evs.Handle, err error) {
	for groups := range slices.Chunk(groupsOf(w), w.groups()/w.Handles()) {
		h, err := open()
		if err != nil {
			return handles, err
		}
		handles = append(handles, h)
		if err := h.Join(ctx, groups...); err != nil {
			return handles, err
		}
	}
	return handles, nil
}

// NewLoads returns the clients for the handles of joinGroups.
func NewLoads[H Handle](handles []H, a *Assignment) []Runner {
	sender := NewLoad(handles[0], a)
	all := []Runner{sender}
	for group := 1; group < len(handles); group++ {
		l := newReceiver(handles[group], a, group)
		l.sender = sender
		all = append(all, l)
	}
	return all
}

// groupOf returns the group to which the client sends message n, as a list.
func (l *Load) groupOf(n uint64) []evs.Group {
	if len(l.groups) == 1 {
		return l.groups
	}
	return l.groups[n%uint64(len(l.groups)):][:1]
}

// sentTo returns the number of messages that the client has sent to the groups of a handle, without the marker.
func (l *Load) sentTo(handle int) uint64 {
	n := uint64(l.plan.Handles())
	return (l.sequence + n - 1 - uint64(handle)) / n
}

// namesItsGroup reports whether a message has come with the group to which it was sent.
func (c *check) namesItsGroup(e *evs.Event) bool {
	groups := e.Groups()
	return len(groups) == 1 && groups[0] == c.joined[beginning(e.Payload)%uint64(len(c.joined))]
}

// renumber gives a message the number that it has among those of its sender in one of several groups, because the
// processor's numbers count the messages to all groups. It reports whether the message belongs to this group.
func (c *check) renumber(e *evs.Event) bool {
	if len(e.Payload) == markerBytes(c.size) {
		e.Number = binary.LittleEndian.Uint64(e.Payload[8:]) + 1
		return true
	}
	sequence := beginning(e.Payload)
	e.Number = sequence/c.groups + 1
	return sequence%c.groups == c.group
}

// coprime returns the smallest number from n on that has no common divisor with m.
func coprime(n, m int) int {
	for gcd(n, m) > 1 {
		n++
	}
	return n
}

func gcd(a, b int) int {
	for b > 0 {
		a, b = b, a%b
	}
	return a
}
