package replication

import (
	"fmt"
	"slices"
)

// A voter is in doubt if it may lack entries that it has acknowledged: the end of its log is damaged (rule 34), or a witness
// has seen it further (rule 21). It may be the only voter that a majority shares with the holders of such an entry. So it
// counts only if all voters of its set have sent their States, because then no other copy is left to wait for. If it never
// counted, a power failure at all hosts could stop the service for good.

// inDoubt reports whether the sender of a State is in doubt. Only the witnesses in the list count, so that all replicas
// decide alike.
func (list states) inDoubt(s *state) bool {
	exposes := func(witness state) bool { return witness.sightings.exposes(s.from, s.last) }
	return s.InDoubt() || s.Counts && slices.ContainsFunc(list, exposes)
}

// silent returns the voters of a set that have sent no State.
func (list states) silent(set voterSet) []uint32 {
	return slices.DeleteFunc(slices.Clone(set.ids), func(id uint32) bool { return list.of(id) != nil })
}

// fallShort reports whether the States lack a majority of a set (rule 5). A replica that has lost its disk never counts,
// because it may be the only one that this majority shares with an earlier one (rule 15).
func (list states) fallShort(set voterSet) bool {
	allPresent := len(list.silent(set)) == 0
	return !majority([]voterSet{set}, func(id uint32) bool {
		s := list.of(id)
		return s != nil && (s.Counts || s.InDoubt()) && (allPresent || !list.inDoubt(s))
	})
}

// A doubtWait says why an exchange goes on although a majority of a set has sent States.
type doubtWait struct {
	voters  int      // size of the set
	doubted []uint32 // its voters that are in doubt
	awaited []uint32 // its voters that have sent no State; nil if the exchange does not wait for that reason
}

func (x *exchange) doubtWait() doubtWait {
	if x.phase != collecting || x.base.last.index == 0 {
		return doubtWait{}
	}
	for _, set := range slices.Concat(x.sets, x.stateSets) {
		w := doubtWait{voters: len(set.ids), awaited: x.states.silent(set)}
		for _, id := range set.ids {
			if s := x.state(id); s != nil && x.states.inDoubt(s) {
				w.doubted = append(w.doubted, id)
			}
		}
		majorityPresent := 2*len(w.awaited) < w.voters
		if majorityPresent && len(w.doubted) > 0 && len(w.awaited) > 0 && x.states.fallShort(set) {
			return w
		}
	}
	return doubtWait{}
}

func (w doubtWait) String() string {
	return fmt.Sprintf("no majority of the %d voters: the log of %s may have lost answered commands that only %s have: "+
		"start the missing replicas; if a directory is gone for good, start its replica with an empty one",
		w.voters, list(w.doubted), list(w.awaited))
}
