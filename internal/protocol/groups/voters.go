package groups

import (
	"bytes"
	"slices"

	"stampede/wire"
)

// VotersSuffix ends the name of the group that the voters of a replicated service join, so that all processors know where they are.
// Nothing is sent to it. The name has the form of the group of a replica, for an ID that no processor has. So daemons of all versions
// keep other programs from sending to it.
const VotersSuffix = "#0000000000"

func isVoters(g wire.Group) bool {
	return bytes.HasSuffix(bytes.TrimRight(g[:], "\x00"), []byte(VotersSuffix))
}

// ChangesVoters reports whether some changes may have changed the result of Table.Voters.
func ChangesVoters(changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return isVoters(c.Group) })
}

// Voters returns the processors that have a voter of any service, in ascending order.
func (t *Table) Voters() (ids []wire.ProcessorID) {
	for g, members := range t.groups {
		if isVoters(g) {
			for _, m := range members {
				ids = append(ids, m.Processor.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
