package evs

import (
	"bytes"
	"slices"

	"stampede/internal/protocol/groups"
	"stampede/order"
	"stampede/wire"
)

// groups is Processor.Groups.
func (f *fanout) groups() []Group {
	f.mu.Lock()
	list := fromWire(f.table.Groups())
	f.mu.Unlock() // the loop does not wait for the rest
	slices.SortFunc(list, func(a, b Group) int { return bytes.Compare(a[:], b[:]) })
	return list
}

// groupMembers is Processor.GroupMembers.
func (f *fanout) groupMembers(g Group) []GroupMember {
	f.mu.Lock()
	list := f.table.Members(wire.Group(g)) // never changes
	f.mu.Unlock()
	return groupMembers(list)
}

// The loop calls the rest of this file between begin and end.

// applyGroups does what a member has announced. It returns the number of members in the new lists, which took
// time and memory, and whether the result of voters may have changed.
func (f *fanout) applyGroups(d *order.Delivery) (listed int, otherVoters bool) {
	from := f.view.members[d.Member]
	changes := f.table.Apply(wire.Member{ID: wire.ProcessorID(from.ID), Incarnation: from.Incarnation}, d.Message[1:])
	f.tellGroups(changes, order.Delivery{Member: d.Member, Number: d.Number})
	for i := range changes {
		listed += len(changes[i].Members)
	}
	return listed, groups.ChangesVoters(changes)
}

// voters returns the processors at which replicated services have voters.
func (f *fanout) voters() []wire.ProcessorID { return f.table.Voters() }

// tellGroups hands changes to the handles that receive them. cause names the announcement that has
// made them, or is zero if a new configuration has.
//
// There can be 1,000 changes and 1,000 handles, when a processor with many programs joins. So
// tellGroups does not compare each change with each handle: it finds the changes by their groups.
func (f *fanout) tellGroups(changes []groups.Change, cause order.Delivery) {
	if len(changes) == 0 || !slices.ContainsFunc(f.handles, func(h *local) bool { return h.changes }) {
		return
	}
	self := wire.Member{ID: wire.ProcessorID(f.self.ID), Incarnation: f.self.Incarnation}
	ofGroup := map[Group][]int{}                                   // changes of a group
	joining, leaving := map[uint16][]Group{}, map[uint16][]Group{} // groups that each handle joins and leaves
	for i := range changes {
		c := &changes[i]
		g := Group(c.Group)
		ofGroup[g] = append(ofGroup[g], i)
		for _, m := range c.Joined {
			if m.Processor == self {
				joining[m.Handle] = append(joining[m.Handle], g)
			}
		}
		for _, m := range c.Left {
			if m.Processor == self && c.Reason == groups.Left { // if its processor leaves, it receives until the end
				leaving[m.Handle] = append(leaving[m.Handle], g)
			}
		}
	}
	f.setReceives(joining, true)
	receivers := make([][]*local, len(changes))
	for _, h := range f.handles {
		if !h.changes {
			continue
		}
		for _, g := range h.receives.Load().list {
			for _, i := range ofGroup[g] {
				receivers[i] = append(receivers[i], h)
			}
		}
	}
	for i, to := range receivers {
		if c := &changes[i]; len(to) > 0 {
			e := &GroupChange{Group(c.Group), Reason(c.Reason), groupMembers(c.Members), groupMembers(c.Joined), groupMembers(c.Left)}
			f.tell(to, item{group: e, run: cause, view: f.view})
		}
	}
	f.setReceives(leaving, false)
}

// setReceives adds groups to those that handles receive, or removes them. The lists are by handle. Handles
// without HandleOptions.GroupChanges have done this themselves.
func (f *fanout) setReceives(lists map[uint16][]Group, add bool) {
	if len(lists) == 0 {
		return
	}
	for _, h := range f.handles {
		list := lists[h.id]
		if !h.changes || len(list) == 0 {
			continue
		}
		before := h.receives.Load()
		next := slices.Clone(before.list)
		if add {
			next = append(next, list...)
		} else {
			next = slices.DeleteFunc(next, func(g Group) bool { return slices.Contains(list, g) })
		}
		h.receives.Store(newFilter(before.all, next))
		f.changed.add(h)
	}
}
