package verify

import (
	"cmp"
	"maps"
	"slices"

	"stampede/internal/verify/trace"
)

// This file checks that all processors are told the same of the members of groups, at the same
// places. In a configuration, it compares the changes that two processors were told one by one, each
// together with the last agreed or safe message before it:
//
//	1:   m1   "a, b are in news"   m2
//	2:   m1   m2   "a, b are in news"      a violation: the change comes after m2, not m1
//
// Members that come from different configurations are told different changes when the new one begins.
// They must have the same lists of members after that; see checkLatestMembers.

// groupChange is a change of the members of a group, as reported to one life. Equal numbers in what, or
// in list, mean equal contents; see groupsOf.
type groupChange struct {
	life  *life
	at    int32 // index of the group change among the events of the processor that saw it
	after int32 // index of the last agreed or safe message delivered before the group change in its configuration, or none
	what  int32 // interned id of the change's group, reason and members together; equal ids mean equal changes
	list  int32 // interned id of the group's new member list; equal ids mean equal lists
}

// changeGroup notes a change that a life was told.
func (c *Checker) changeGroup(l *life, e *trace.Event) {
	g := groupChange{life: l, after: l.lastOrdered, list: c.groups(e.Programs)}
	g.what = c.groups(append([]string{e.Group, e.Reason}, e.Programs...))
	g.at = l.add(groupEvent, g.what, e)
	if l.members == nil {
		l.members = map[string]groupChange{}
	}
	l.members[e.Group] = g
	if l.stay != nil { // otherwise enterRegular compares the lists
		l.stay.groups = append(l.stay.groups, g)
	}
}

// checkLatestMembers is called when a life enters a configuration. It compares the members of each
// group that the life knows with those that the first life was told that entered the configuration
// and knows the group.
func (c *Checker) checkLatestMembers(l *life, cfg *config) {
	if cfg.groups == nil {
		cfg.groups = map[string]groupChange{}
	}
	for _, group := range slices.Sorted(maps.Keys(l.members)) {
		mine := l.members[group]
		first, told := cfg.groups[group]
		if !told {
			cfg.groups[group] = mine
		} else if first.list != mine.list {
			c.violate(SameMembers, "group %q has other members at %v than at %v when configuration %v begins", group, l.who, first.life.who, cfg.id).
				at(first.life, first.at).at(l, mine.at)
		}
	}
}

// checkGroupChanges compares the changes that different lives were told in a configuration. Before
// the transitional event, a life may have seen only the first of the changes that others saw. Lives
// that go on together must have seen the same ones.
func (c *Checker) checkGroupChanges(cfg *config) {
	var longest []groupChange
	for _, s := range cfg.stays {
		if before, _ := s.groupChanges(); len(before) > len(longest) {
			longest = before
		}
	}
	for _, s := range cfg.stays {
		before, _ := s.groupChanges()
		c.compareChanges(longest[:len(before)], before, s)
	}
	for _, t := range cfg.out {
		for _, s := range t.stays {
			firstBefore, firstAfter := t.stays[0].groupChanges()
			before, after := s.groupChanges()
			c.compareChanges(firstBefore, before, s)
			if s.next != nil && t.stays[0].next != nil { // otherwise one has failed after the transitional event
				c.compareChanges(firstAfter, after, s)
			}
		}
	}
}

// groupChanges returns the changes before the transitional event and after it.
func (s *stay) groupChanges() (before, after []groupChange) {
	n, _ := slices.BinarySearchFunc(s.groups, s.transitAt, func(g groupChange, at int32) int { return cmp.Compare(g.at, at) })
	return s.groups[:n], s.groups[n:]
}

// compareChanges reports the first difference between the changes a and b that two lives were told.
// s is the stay in which b was told.
func (c *Checker) compareChanges(a, b []groupChange, s *stay) {
	for i := range max(len(a), len(b)) {
		if i < len(a) && i < len(b) && a[i].after == b[i].after && a[i].what == b[i].what {
			continue
		}
		f := c.violate(SameMembers, "%v is told other members of a group in configuration %v than another processor, or at another place", s.life.who, s.config.id)
		for _, list := range [][]groupChange{a, b} {
			if i < len(list) {
				f = f.at(list[i].life, list[i].at)
			}
		}
		return
	}
}
