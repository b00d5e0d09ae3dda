package evs

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"stampede/batch"
	"stampede/internal/protocol/groups"
	"stampede/internal/protocol/member"
	"stampede/order"
	"stampede/wire"
)

// GroupMember is one handle that has joined a group, with the program that it belongs to.
// Processor and Handle together identify it. A program that joins a group with two handles is two
// members.
type GroupMember struct {
	Processor Member
	Handle    uint16 // Handle.ID of the handle that has joined the group; unique only at its processor
	PID       int    // process ID of the program that has joined the group, from HandleOptions.PID
	Name      string // name of the program that has joined the group, from HandleOptions.Name
}

// GroupChange tells that programs have joined or left a group. All lists are sorted by processor
// and handle. They must not be changed.
type GroupChange struct {
	Group  Group
	Reason Reason
	// Members are all members after the change.
	Members []GroupMember
	// Joined are those that were not members before.
	Joined []GroupMember
	// Left are those that are no longer members.
	Left []GroupMember
}

// Reason is why programs have joined or left a group. It is the same for all programs in one
// GroupChange.
type Reason uint8

const (
	// JoinedGroup means that a program has called Join.
	JoinedGroup = Reason(groups.Joined)
	// LeftGroup means that a program has called Leave.
	LeftGroup = Reason(groups.Left)
	// HandleClosed means that a program has closed its handle without leaving the group, or
	// that the program has ended.
	HandleClosed = Reason(groups.Ended)
	// ProcessorLeft means that a processor leaves the cluster, with all its programs.
	ProcessorLeft = Reason(groups.ProcessorLeft)
	// ProcessorFailed means that a processor is not in the new configuration: it has failed,
	// or the network is broken. A processor can also be in both configurations and have missed
	// messages between them. Then its programs leave with this reason, and join again with
	// ProcessorJoined before the same Regular event.
	ProcessorFailed = Reason(groups.ProcessorFailed)
	// ProcessorJoined means that a processor has come to the configuration, with its programs.
	ProcessorJoined = Reason(groups.ProcessorJoined)
)

// String returns the reason as words that follow the name of a program.
func (r Reason) String() string { return nameOf(reasonNames[:], int(r), "reason") }

var reasonNames = [...]string{JoinedGroup: "joined", LeftGroup: "left", HandleClosed: "ended",
	ProcessorLeft: "processor left", ProcessorFailed: "processor failed", ProcessorJoined: "processor joined"}

// Groups returns all groups of the present configuration that have members, sorted.
func (p *Processor) Groups() []Group {
	p.mu.Lock()
	list := fromWire(p.table.Groups())
	p.mu.Unlock() // the loop does not wait for the rest
	slices.SortFunc(list, func(a, b Group) int { return bytes.Compare(a[:], b[:]) })
	return list
}

// GroupMembers returns the members of a group in the present configuration, at all processors,
// sorted by processor and handle. The list can be newer than the last GroupChanged event that a
// handle has received.
func (p *Processor) GroupMembers(g Group) []GroupMember {
	p.mu.Lock()
	list := p.table.Members(wire.Group(g)) // never changes
	p.mu.Unlock()
	return groupMembers(list)
}

func groupMembers(list []groups.Member) []GroupMember {
	out := make([]GroupMember, len(list))
	for i, m := range list {
		out[i] = GroupMember{memberOf(m.Processor), m.Handle, int(m.PID), m.Name}
	}
	return out
}

// A handle has two sets of groups: h.filter has those that it has joined, and McastJoined sends to
// them. h.receives has those whose messages it gets.
//
// With HandleOptions.GroupChanges, Join changes only the first set at once. The second one changes
// when the announcement of the Join is delivered. So the handle gets the list of members first,
// and then every message that is ordered after it:
//
//	agreed order:   m1   "7 joins news"   m2
//	handle 7 gets:       GroupChange      m2
//
// Without GroupChanges, Join and Leave change both sets at once. So they do before the first
// configuration, which needs no announcements.

// join makes next the joined groups, and announces what is new in it and what is gone. If it returns
// an error, nothing has changed.
func (h *local) join(ctx context.Context, next *filter) error {
	before := h.filter.Load()
	a := groups.Announcement{Op: groups.Join, Handle: h.id, PID: h.pid, Name: h.name, Groups: toWire(without(next, before))}
	if len(a.Groups) == 0 {
		a.Op, a.Groups = groups.Leave, toWire(without(before, next))
	}
	if len(a.Groups) == 0 {
		return nil // an earlier announcement may still have to change h.receives
	}
	sent, err := h.p.announce(ctx, h, &a)
	if err != nil {
		return err
	}
	h.filter.Store(next)
	if !h.changes || !sent {
		h.receives.Store(next)
	}
	return nil
}

var errRoomForGroups = fmt.Errorf("%w: the programs of this processor have filled their room of %d KiB, in which each joined group takes %d bytes",
	ErrTooManyGroups, wire.MaxProfileBytes>>10, wire.GroupBytes)

// announce tells all members what the program h of this processor does, or that this processor
// leaves. If the send queue is full, a program that joins groups waits. sent is false if no message
// was needed; see core.Queue.Announce.
func (p *Processor) announce(ctx context.Context, h *local, a *groups.Announcement) (sent bool, err error) {
	o := p.out
	for {
		o.mu.Lock()
		if a.Op == groups.Join && h.closed.Load() {
			o.mu.Unlock()
			return false, h.gone()
		}
		if o.closed {
			o.mu.Unlock()
			return false, p.gone()
		}
		sent, err = o.queue.Announce(a)
		if err == nil && a.Op == groups.Join {
			h.announced = true
		}
		wake := sent && o.noteAppended(p)
		var w *waiter
		if err == batch.ErrFull {
			w = o.wait(h)
		}
		o.mu.Unlock()
		if wake {
			p.wake()
		}
		switch {
		case err == groups.ErrTooMany:
			return false, errRoomForGroups
		case w == nil:
			return sent, err
		}
		if err := p.await(ctx, w); err != nil {
			return false, err
		}
	}
}

// applyGroups does what a member has announced. It returns the number of members in the new lists, which took
// time and memory. The loop calls it with p.mu held.
func (p *Processor) applyGroups(d *order.Delivery) (listed int) {
	from := p.view.members[d.Member]
	changes := p.table.Apply(wire.Member{ID: wire.ProcessorID(from.ID), Incarnation: from.Incarnation}, d.Message[1:])
	p.tellGroups(changes, order.Delivery{Member: d.Member, Number: d.Number})
	if groups.ChangesVoters(changes) {
		p.preferVoters()
	}
	for i := range changes {
		listed += len(changes[i].Members)
	}
	return listed
}

// enterGroups does what a new configuration changes. The loop calls it with p.mu held.
func (p *Processor) enterGroups(c *member.Change) {
	p.tellGroups(p.table.Enter(c.Members, c.Joined, c.Profiles), order.Delivery{})
	p.preferVoters()
}

// preferVoters keeps the sequencer at the voters of replicated services.
func (p *Processor) preferVoters() {
	if s := p.loop.core.Session(); s != nil {
		s.Prefer(p.table.Voters())
	}
}

// tellGroups hands changes to the handles that receive them. cause names the announcement that has
// made them, or is zero if a new configuration has.
//
// There can be 1,000 changes and 1,000 handles, when a processor with many programs joins. So
// tellGroups does not compare each change with each handle: it finds the changes by their groups.
func (p *Processor) tellGroups(changes []groups.Change, cause order.Delivery) {
	if len(changes) == 0 || !slices.ContainsFunc(p.handles, func(h *local) bool { return h.changes }) {
		return
	}
	self := p.loop.core.Self()
	ofGroup := map[Group][]int{}                                   // changes of a group
	joining, leaving := map[uint16][]Group{}, map[uint16][]Group{} // by handle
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
	p.setReceives(joining, true)
	events := make([]*GroupChange, len(changes)) // handles share them
	itemOf := func(i int) item {
		if c := &changes[i]; events[i] == nil {
			events[i] = &GroupChange{Group(c.Group), Reason(c.Reason), groupMembers(c.Members), groupMembers(c.Joined), groupMembers(c.Left)}
		}
		return item{group: events[i], run: cause, view: p.view}
	}
	routed := make([][]Outlet, len(changes)) // the routed receivers of each change
	for _, h := range p.handles {
		if !h.changes {
			continue
		}
		var received []int
		for _, g := range h.receives.Load().list {
			received = append(received, ofGroup[g]...)
		}
		slices.Sort(received)
		for _, i := range received {
			if h.outlet != nil {
				routed[i] = append(routed[i], h.outlet)
			} else {
				h.burst = append(h.burst, itemOf(i))
			}
		}
	}
	for i, to := range routed {
		if len(to) > 0 {
			p.routing.to = append(p.routing.to, to...)
			p.routing.routeEvent(itemOf(i))
		}
	}
	p.setReceives(leaving, false)
}

// setReceives adds groups to those that handles receive, or removes them. The lists are by handle. Handles
// without HandleOptions.GroupChanges have done this themselves.
func (p *Processor) setReceives(lists map[uint16][]Group, add bool) {
	if len(lists) == 0 {
		return
	}
	for _, h := range p.handles {
		list := lists[h.id]
		if !h.changes || len(list) == 0 {
			continue
		}
		f := h.receives.Load()
		next := slices.Clone(f.list)
		if add {
			next = append(next, list...)
		} else {
			next = slices.DeleteFunc(next, func(g Group) bool { return slices.Contains(list, g) })
		}
		h.receives.Store(newFilter(f.all, next))
	}
}

// endProgram announces that a handle is closed. A Join that runs at the same time either was announced
// before, or finds the handle closed.
func (h *local) endProgram() {
	o := h.p.out
	o.mu.Lock()
	announced := h.announced
	o.mu.Unlock()
	if announced {
		h.p.announce(context.Background(), h, &groups.Announcement{Op: groups.End, Handle: h.id}) // fails if the processor has ended
	}
}
