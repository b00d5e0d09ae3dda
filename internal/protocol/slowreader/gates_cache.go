package slowreader

import (
	"encoding/binary"

	"stampede/wire"
)

// A groupCache has recent results of Gates.byGroup. A flood that is faster than its readers has gates, and each message
// needs them twice. Searching the map for that would take a twentieth of the flood's CPU time.
type groupCache [64]struct {
	group   wire.Group
	gates   []*gate
	isValid bool
}

func (c *groupCache) reset() { clear(c[:]) }

// lookUp is like find, but does not mark the gates.
func (g *Gates) lookUp(groups []wire.Group) []*gate {
	if len(groups) != 1 || len(g.forAll) > 0 {
		return g.find(groups)
	}
	group := &groups[0]
	le := binary.LittleEndian
	sum := le.Uint64(group[:]) + le.Uint64(group[8:]) + le.Uint64(group[16:]) + le.Uint64(group[24:])
	e := &g.recent[sum*0x9e3779b97f4a7c15>>58] // Fibonacci hashing
	if !e.isValid || e.group != *group {
		e.group = *group
		e.gates = g.byGroup[*group]
		e.isValid = true
	}
	return e.gates
}
