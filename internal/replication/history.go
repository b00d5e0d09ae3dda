package replication

import (
	"cmp"
	"fmt"
	"slices"
)

// The rules do not guess which history the operator wants from its hosts and age. That would need twice as many conditions,
// and would let a stale replica pause a running service. Only a history with a running majority stops another. The count of
// restores alone does not tell which is newer, because the later restore may use an older backup.
//
// Imports of different data can be two services that share a name, so they keep running. The data, like the initial voters,
// are compared by a checksum of 16 bits, so one such pair in 65,536 is mistaken for a split brain.
//
// A bootstrap does not wait for members without a replica, or a program that bootstraps many services would wait half a
// second for each.

// History is what a replica knows of one history of its service: its own, or another one with the same name.
type History struct {
	Lineage uint64
	Hosts   []uint32 // processors whose replicas have this history, in ascending order
	Voters  []uint32 // the last set of voters in the newest log
	Last    uint64   // index of the last entry in that log
	Runs    bool     // whether a majority of the voters is in an open epoch, and the history does not wait for its voters
}

// verdict is what a replica does about another history. If there are several, the greatest verdict counts.
type verdict uint8

const (
	goOn verdict = iota
	pause
	pauseThenEnd // the reason may be transient, so the replica ends only if it lasts
	endNow
)

// judge returns what the replica on processor self, which has the history h, does about another history. See "Other
// histories" in docs/replication.md.
func (h *History) judge(self uint32, other *History) verdict {
	votesThere := slices.Contains(other.Voters, self)
	isLater := generation(other.Lineage) > generation(h.Lineage)
	soleFounder := generation(h.Lineage) == 0 && slices.Equal(h.Voters, []uint32{self})
	switch {
	case !AreRivals(h.Lineage, other.Lineage):
		return goOn
	case soleFounder && votesThere && len(other.Voters) > 1: // it has lost its disk, and has founded the service again
		return endNow
	case !other.Runs:
		return goOn
	case h.precedes(other):
		return goOn
	case other.precedes(h), !h.Runs && (votesThere || isLater):
		return pauseThenEnd
	}
	return pause
}

// precedes reports whether h has precedence over a rival. More overrides and restores speak for a history, and a single
// voter speaks against it. So one command at one host cannot end a majority that runs.
func (h *History) precedes(rival *History) bool {
	restores := cmp.Compare(generation(h.Lineage), generation(rival.Lineage))
	voters := cmp.Compare(min(len(h.Voters), 2), min(len(rival.Voters), 2))
	return restores+voters > 0
}

// conflict returns the error with which a replica of h ends because of a rival.
func (h *History) conflict(rival *History) error {
	return fmt.Errorf("%w: this replica has %v, and has met %v. "+
		"Keep this directory: it may have answered commands that the others lack. "+
		"To join them, move it away, and start with an empty one and without a list of voters. "+
		"To go on with this history instead, stop their replicas, and start this one again", ErrLineage, h, rival)
}

func (h *History) String() string {
	return fmt.Sprintf("history %016x (processors %s; voters %s; %d entries)", h.Lineage, list(h.Hosts), list(h.Voters), h.Last)
}

// newLineage returns a lineage. It has how many times an operator has restarted the service with Override (16 bits), a random
// number (32), and a checksum of the origin (16), which is the list of founders or the imported data.
func newLineage(generation, random, origin uint64) uint64 {
	return generation<<48 | max(1, random&0xffffffff)<<16 | origin&0xffff
}

func generation(lineage uint64) uint64 { return lineage >> 48 }

// AreRivals reports whether two different lineages have the same origin, so that they are histories of one service.
func AreRivals(a, b uint64) bool { return a != b && a&0xffff == b&0xffff }

// IsLaterRival reports whether a and b are histories of one service, and a has had more restores and overrides than b.
func IsLaterRival(a, b uint64) bool { return AreRivals(a, b) && generation(a) > generation(b) }

// sumOf returns the checksum of a list of founders.
func sumOf(ids []uint32) (sum uint64) {
	for _, id := range ids {
		sum = (sum + uint64(id)) * 0x9e3779b97f4a7c15
	}
	return sum >> 48
}
