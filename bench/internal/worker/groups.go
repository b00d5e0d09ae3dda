package worker

import (
	"context"
	"encoding/binary"
	"fmt"

	"stampede/evs"
)

// In a run with several groups, each host has a handle and a Load for each group. The first Load also sends all
// messages of the host: message n goes to group n modulo the number of groups, and at the end each group gets a marker.
// Each group is checked alone.

// SequenceBytes is the smallest size of a message that carries its whole sequence number, which tells its group.
const SequenceBytes = 8

func (w *Workload) groups() int { return max(1, w.Groups) }

// groupsOf returns the groups of a run. The first has the name that the client in C joins.
func groupsOf(w *Workload) []evs.Group {
	all := []evs.Group{evs.GroupNamed("bench")}
	for n := 2; n <= w.groups(); n++ {
		all = append(all, evs.GroupNamed(fmt.Sprint("bench-", n)))
	}
	return all
}

// joinGroups opens a handle for each group, and joins that group with it. It returns the open handles even with an error.
func joinGroups(ctx context.Context, w *Workload, open func() (*evs.Handle, error)) (handles []*evs.Handle, err error) {
	for _, group := range groupsOf(w) {
		h, err := open()
		if err != nil {
			return handles, err
		}
		handles = append(handles, h)
		if err := h.Join(ctx, group); err != nil {
			return handles, err
		}
	}
	return handles, nil
}

// NewLoads returns the clients for handles that have each joined one group of the run, in the order of the groups.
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

// sentTo returns the number of messages that the client has sent to a group, without the marker.
func (l *Load) sentTo(group int) uint64 {
	n := uint64(len(l.groups))
	return (l.sequence + n - 1 - uint64(group)) / n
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
