package member

import (
	"cmp"
	"slices"

	"stampede/wire"
)

// hearingGraph tells who hears whom. Processors that are to form a configuration
// must all hear each other, but networks are not always so kind: a link can be
// broken in one direction, or between two hosts only. So the processors are
// divided into sets in which each hears, and is heard by, all others.
//
// All processors know the same graph, because the Joins of Gather tell it, and
// all compute the same sets from it (the set rule):
//
//  1. Processors of the same current configuration stand together; the largest
//     configuration comes first, and processors without one come last.
//  2. In this order each processor is added to the first set if it and all those
//     already in the set hear each other, and the set has room (MaxMembers).
//  3. If that divides the first configuration, step 2 is tried again with the members
//     of each configuration in the order of their broken links, fewest first. This
//     set is taken if it keeps more of the first configuration.
//  4. The same is repeated with those that are left over.
//
// For example, A hears B, B hears C, but A and C do not hear each other. No set
// can have all three. If A and B are in a configuration now, and C is new, the
// sets are {A, B} and {C}. So a newcomer that only one member hears does not
// break up a configuration that works. By step 3, a member that has lost several links
// is left out alone, even if it has the lowest id.
type hearingGraph []candidate // the candidates, ascending by id

// candidate is a processor that may be in the next configuration.
type candidate struct {
	id            wire.ProcessorID
	config        wire.ConfigID      // id of the configuration that the candidate for membership is in now; zero if none
	hears         []wire.ProcessorID // processors whose datagrams the candidate for membership receives, ascending by id
	peer          *peer              // what is known of the candidate for membership; nil if the candidate is this processor
	datagramBytes int                // size in bytes of the largest datagram that the candidate for membership offers; 0 = unknown
	version       uint8              // highest version of the wire format that the candidate for membership understands; 0 = unknown

	// Set by index:
	place uint     // index of the processor in the graph of who hears whom
	heard []uint64 // bit set of the processors that this candidate hears, by their index in the graph of who hears whom

	brokenLinks int // number of processors in the candidate's current configuration with which it lacks two-way contact
}

// index makes hearEachOther fast: the set rule asks it for every pair.
func (g hearingGraph) index() hearingGraph {
	words := (len(g) + 63) / 64
	bits := make([]uint64, words*len(g))
	ids := make([]wire.ProcessorID, len(g))
	for i := range g {
		ids[i] = g[i].id
	}
	for i := range g {
		heard := bits[i*words : (i+1)*words]
		eachCommon(g[i].hears, ids, func(k int) { heard[k/64] |= 1 << (k % 64) })
		g[i].place, g[i].heard = uint(i), heard
	}
	return g
}

// hearsOf reports whether the row of c lists o. The graph must be indexed.
func (c *candidate) hearsOf(o *candidate) bool { return c.heard[o.place/64]>>(o.place%64)&1 != 0 }

// hearEachOther reports whether two processors hear each other.
func hearEachOther(a, b *candidate) bool { return a.hearsOf(b) && b.hearsOf(a) }

// hearsAll reports whether a processor and each one of a set hear each other.
func (c *candidate) hearsAll(set []candidate) bool {
	for i := range set {
		if !hearEachOther(c, &set[i]) {
			return false
		}
	}
	return true
}

// listed reports whether an id is in a list, which ascends.
func listed(hears []wire.ProcessorID, id wire.ProcessorID) bool {
	_, ok := slices.BinarySearch(hears, id)
	return ok
}

// inSet reports whether a processor is in a set, which ascends by id.
func inSet(set []candidate, id wire.ProcessorID) bool {
	_, ok := slices.BinarySearchFunc(set, id, func(c candidate, id wire.ProcessorID) int { return cmp.Compare(c.id, id) })
	return ok
}

// ownSet returns the set that this processor is in, ascending by id.
func (g hearingGraph) ownSet() []candidate {
	for rest := g.index().connected().countBrokenLinks(); len(rest) > 0; {
		var set []candidate
		set, rest = rest.firstSet()
		if slices.ContainsFunc(set, func(c candidate) bool { return c.peer == nil }) {
			return set
		}
	}
	return nil // not reached: this processor is in the graph, and each round removes some
}

// connected leaves out the processors that are not connected with this one by a chain of processors
// that hear each other. None of them can be in its set, and very many invented ones would make
// ownSet slow. Usually this processor and all others hear each other, and then each is looked at
// once.
func (g hearingGraph) connected() (all hearingGraph) {
	self := slices.IndexFunc(g, func(c candidate) bool { return c.peer == nil })
	all = append(make(hearingGraph, 0, len(g)), g[self])
	rest := slices.Delete(slices.Clone(g), self, self+1)
	for i := 0; i < len(all) && len(rest) > 0; i++ {
		rest = slices.DeleteFunc(rest, func(c candidate) bool {
			if !hearEachOther(&all[i], &c) {
				return false
			}
			all = append(all, c)
			return true
		})
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
	return all
}

// firstSet returns the first set, and those that are left over. Both ascend by
// id.
func (g hearingGraph) firstSet() (set []candidate, rest hearingGraph) {
	ordered := g.byConfig()
	first := ordered[0].config
	omitted := func(rest hearingGraph) (n int) {
		for i := range rest {
			if rest[i].config == first {
				n++
			}
		}
		return n
	}
	if set, rest = fillSet(ordered); omitted(rest) <= 1 {
		return set, rest
	}
	slices.SortStableFunc(g, func(a, b candidate) int { return a.brokenLinks - b.brokenLinks })
	if other, otherRest := fillSet(g.byConfig()); omitted(otherRest) < omitted(rest) {
		return other, otherRest
	}
	return set, rest
}

// countBrokenLinks sets brokenLinks. Processors without a configuration have none.
func (g hearingGraph) countBrokenLinks() hearingGraph {
	for i := range g {
		for k := range i {
			if a, b := &g[i], &g[k]; !hearEachOther(a, b) && a.config == b.config && a.config != (wire.ConfigID{}) {
				a.brokenLinks++
				b.brokenLinks++
			}
		}
	}
	return g
}

// fillSet adds one processor after the other to a set, if it fits. It returns the set, and those
// that are left over. Both ascend by id.
func fillSet(ordered []candidate) (set []candidate, rest hearingGraph) {
	// What the whole set can use:
	leastBytes, leastVersion := wire.MaxDatagramBytes, uint8(maxVersion)
	for _, c := range ordered {
		datagramBytes, version := min(leastBytes, cmp.Or(c.datagramBytes, leastBytes)), min(leastVersion, cmp.Or(c.version, leastVersion))
		if len(set) >= maxMembers(datagramBytes, version) || !c.hearsAll(set) {
			rest = append(rest, c)
		} else {
			set, leastBytes, leastVersion = append(set, c), datagramBytes, version
		}
	}
	byID := func(a, b candidate) int { return cmp.Compare(a.id, b.id) }
	slices.SortFunc(set, byID)
	slices.SortFunc(rest, byID)
	return set, rest
}

// byConfig returns the processors of the largest configuration first; of equal
// ones that with the lowest id. Processors without a configuration come last.
func (g hearingGraph) byConfig() []candidate {
	type block struct {
		size  int
		least wire.ProcessorID
	}
	blocks := map[wire.ConfigID]block{}
	for _, c := range g {
		b := blocks[c.config]
		if b.size++; b.least == 0 || c.id < b.least {
			b.least = c.id
		}
		blocks[c.config] = b
	}
	delete(blocks, wire.ConfigID{})
	ordered := slices.Clone(g)
	slices.SortStableFunc(ordered, func(a, b candidate) int {
		x, y := blocks[a.config], blocks[b.config]
		return cmp.Or(y.size-x.size, cmp.Compare(x.least, y.least))
	})
	return ordered
}

// graph returns the graph as this processor knows it: itself, and all processors
// whose rows are recent. The result is valid until the next call.
func (h *hearing) graph(now int64) hearingGraph {
	self := candidate{id: h.cfg.Self.ID, config: h.current.id, hears: h.row.hears, datagramBytes: h.cfg.Datagram, version: h.cfg.MaxVersion}
	g := h.graphMemory[:0]
	for _, p := range h.neighbours.list {
		if p.id > self.id && self.id != 0 {
			g = append(g, self)
			self.id = 0
		}
		if h.neighbours.isFresh(p, now) && !p.leaving && p.refused == "" && !h.leavesOut(p) {
			g = append(g, candidate{id: p.id, config: p.config, hears: p.hears, peer: p, datagramBytes: int(p.datagramBytes), version: p.maxVersion})
		}
	}
	if self.id != 0 {
		g = append(g, self)
	}
	h.graphMemory = g
	return g
}

// latestSet is the last result of the set rule.
type latestSet struct {
	set   []candidate
	graph hearingGraph // graph of who hears whom from which the cached membership was computed
	at    int64        // time (ns) at which the cached membership was computed
}

// ownSet returns the set that this processor is in. That takes time for each pair of processors, so
// it is computed again only if the graph has changed. The caller must not change the slice.
func (h *hearing) ownSet(now int64) []candidate {
	g, l := h.graph(now), &h.latest
	same := func(a, b candidate) bool {
		return a.peer == b.peer && a.config == b.config && a.datagramBytes == b.datagramBytes && a.version == b.version
	}
	if h.changedAt >= l.at || !slices.EqualFunc(g, l.graph, same) {
		g = slices.Clone(g)
		*l = latestSet{g.ownSet(), g, now}
	}
	return l.set
}
