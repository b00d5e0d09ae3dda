package evs

import (
	"slices"

	"stampede/order"
	"stampede/wire"
)

// groupIndex finds the handles that receive a message, without visiting the others. Only the loop uses it.
type groupIndex struct {
	byGroup map[Group][]*local
	all     []*local // handles with HandleOptions.AllGroups

	searches uint64   // number of calls of search so far
	found    []*local // result of the last search
	steps    int      // number of groups and handles that the last search has visited
}

// noGroups is the filter of a handle that is not in the index.
var noGroups = newFilter(false, nil)

// set replaces the groups that a handle receives.
func (x *groupIndex) set(h *local, next *filter) {
	before := h.inLoop.indexed
	if next == before {
		return
	}
	h.inLoop.indexed = next
	clear(x.found[:cap(x.found)]) // an old result must not keep a closed handle alive
	is := func(other *local) bool { return other == h }
	if next.all && !before.all {
		x.all = append(x.all, h)
	} else if before.all && !next.all {
		x.all = slices.DeleteFunc(x.all, is)
	}
	for _, g := range without(next, before) {
		x.byGroup[g] = append(x.byGroup[g], h)
	}
	for _, g := range without(before, next) {
		if x.byGroup[g] = slices.DeleteFunc(x.byGroup[g], is); len(x.byGroup[g]) == 0 {
			delete(x.byGroup, g)
		}
	}
}

// fewHandles is the number of handles up to which asking each of them is faster than the index.
const fewHandles = 4

// receivers returns those of all handles that want a message of d, and how much work it was to find them. The result
// is valid until the next call of receivers or set.
func (x *groupIndex) receivers(d *order.Delivery, handles []*local) (_ []*local, work int) {
	x.found, x.steps = x.found[:0], 0
	x.searches++
	if len(handles) > fewHandles && x.search(d, 2*len(handles)) {
		handles = x.all
	}
	for _, h := range handles {
		if f := h.inLoop.indexed; (f.all || len(f.list) > 0) && h.inLoop.found != x.searches && h.wants(f, d) {
			x.found = append(x.found, h)
		}
	}
	return x.found, x.steps + len(handles)
}

// search finds the handles that have joined a group of d. It gives up and reports false if one message takes more than
// limit steps: for a message to many groups, the matchers of the handles are faster.
func (x *groupIndex) search(d *order.Delivery, limit int) bool {
	switch {
	case d.Frames == nil && d.Inline:
		keys, _, _ := wire.SplitInline(d.Set, d.Message)
		return x.collect(groupsOf(keys), limit)
	case d.Frames == nil || d.OneSet:
		return x.collect(fromWire(d.Sets[d.Set].Keys), limit)
	}
	var f wire.Frame
	var last *order.Set
	ok := true
	for frames := wire.NewFrameReader(d.Frames, d.Number); ok && frames.Next(&f); {
		switch {
		case f.Type != wire.FrameMessage:
		case f.Inline:
			ok = x.collect(groupsOf(f.Keys()), limit)
		case d.Sets[f.Set] != last:
			last = d.Sets[f.Set]
			ok = x.collect(fromWire(last.Keys), limit)
		}
	}
	return ok
}

// collect is search for one message.
func (x *groupIndex) collect(groups []Group, limit int) bool {
	if limit -= len(groups); limit < 0 {
		return false
	}
	for i := range groups {
		handles := x.byGroup[groups[i]]
		if limit -= len(handles); limit < 0 {
			return false
		}
		x.steps += max(1, len(handles))
		for _, h := range handles {
			if h.inLoop.found != x.searches {
				h.inLoop.found, x.found = x.searches, append(x.found, h)
			}
		}
	}
	return true
}
