package member

import (
	"slices"

	"stampede/wire"
)

// A cluster begins with its first configuration. By default that has the processors that are
// there. With Config.StartTogether it has all that are expected, and those that come earlier
// wait. A processor that comes to a cluster that has begun joins it at once.
//
// The cluster has not begun while a processor has only been alone, because the network may have
// separated it from the others. For example, 2 and 3 start together with 1, and 1 is up without
// that setting:
//
//	1 is alone       it has not begun
//	2 starts         it waits for 3, and says so. 1 leaves it out of its sets
//	3 starts         all are there: they form {1, 2, 3}
//	2 and 3 crash    1 goes on alone. It has begun
//	2 starts again   it joins 1 at once
//
// Invariant: a processor that waits takes part in no configuration, and disturbs none.

// startsTogether reports whether the first configuration of this processor is still to come,
// and must have all that are expected.
func (h *hearing) startsTogether() bool {
	return h.cfg.StartTogether && h.current.id == wire.ConfigID{}
}

// mayBegin reports whether a configuration of these processors, ascending, will do as the
// first one of this processor.
func (h *hearing) mayBegin(ids []wire.ProcessorID) bool {
	if !h.cfg.StartTogether {
		return true
	}
	hasBegun := func(id wire.ProcessorID) bool { p := h.neighbours.find(id); return p != nil && p.begun }
	isMissing := func(id wire.ProcessorID) bool { return !listed(ids, id) }
	return slices.ContainsFunc(ids, hasBegun) || len(ids) >= h.cfg.ExpectCount && !slices.ContainsFunc(h.cfg.Expect, isMissing)
}

// waits reports whether this processor takes part in no configuration yet, because it waits
// for more processors.
func (h *hearing) waits() bool {
	if !h.startsTogether() {
		return false
	}
	there := []wire.ProcessorID{h.cfg.Self.ID}
	for _, id := range h.row.hears {
		if p := h.neighbours.find(id); p != nil && listed(p.row.hears, h.cfg.Self.ID) {
			there = append(there, id)
		}
	}
	slices.Sort(there)
	return !h.mayBegin(there)
}

// leavesOut reports whether this processor forms no set with a peer, because the peer waits.
// Processors that wait for the same others, or have begun, need not leave each other out.
func (h *hearing) leavesOut(p *peer) bool { return p.waits && !h.begun && !h.startsTogether() }

// mayFormFirst reports whether it is time to propose a set as the first configuration of this
// processor.
func (h *hearing) mayFormFirst(set []wire.ProcessorID, now int64) bool {
	if h.cfg.StartTogether {
		return h.mayBegin(set)
	}
	hasConfiguration := func(id wire.ProcessorID) bool {
		p := h.neighbours.find(id)
		return p != nil && p.row.config != wire.ConfigID{}
	}
	if slices.ContainsFunc(set, hasConfiguration) {
		return true // it exists already, and this processor only joins it
	}
	// Listen for a Beacon first, unless this processor has no way to find another.
	isSomewhere := func(p *peer) bool { return p.address.IsValid() }
	alone := h.cfg.Unicast && len(h.cfg.Seeds) == 0 && !h.cfg.SeedsFollow && !slices.ContainsFunc(h.neighbours.list, isSomewhere)
	return alone || now >= h.startedAt+h.cfg.BeaconInterval+2*h.joinInterval
}

// start notes that this processor begins to look for others.
func (h *hearing) start(now int64) { h.startedAt = now }

// noteConfiguration notes that this processor has installed a configuration with so many members.
func (h *hearing) noteConfiguration(members int) {
	h.begun = h.begun || h.cfg.StartTogether || members > 1
	h.proposedBytes = 0
}
