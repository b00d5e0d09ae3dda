package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// MaxVoters is the size of the greatest set of voters.
const MaxVoters = 64

// voterSet is a set of voters, and the index of the entry that has brought it into force. The
// founders have the index 0.
type voterSet struct {
	index uint64
	ids   []uint32 // processor IDs of the voters, ascending
}

// majority reports whether more than half of each set satisfy has. It is false without any set.
func majority(sets []voterSet, has func(id uint32) bool) bool {
	for _, s := range sets {
		n := 0
		for _, id := range s.ids {
			if has(id) {
				n++
			}
		}
		if 2*n <= len(s.ids) {
			return false
		}
	}
	return len(sets) > 0
}

// sortedIndexes returns the index of each voter, in ascending order. It appends to list, which must be empty.
func sortedIndexes(list []uint64, voters []uint32, indexOf func(id uint32) uint64) []uint64 {
	for _, id := range voters {
		list = append(list, indexOf(id))
	}
	slices.Sort(list)
	return list
}

// inForce returns the set in force after entry k and all later ones.
func inForce(sets []voterSet, k uint64) []voterSet {
	for len(sets) > 1 && sets[1].index <= k {
		sets = sets[1:]
	}
	return sets
}

// CheckVoters returns the sorted set of voters, or what is wrong with it.
func CheckVoters(ids []uint32) ([]uint32, error) {
	ids = slices.Sorted(slices.Values(ids))
	switch {
	case len(ids) == 0:
		return nil, errors.New("a service needs at least one voter")
	case len(ids) > MaxVoters:
		return nil, fmt.Errorf("%d voters are too many: at most %d are possible", len(ids), MaxVoters)
	case ids[0] == 0:
		return nil, errors.New("0 is not the ID of a processor")
	}
	for i := range ids[1:] {
		if ids[i] == ids[i+1] {
			return nil, fmt.Errorf("processor %d is listed twice as a voter", ids[i])
		}
	}
	return ids, nil
}

// voters returns the set that e brings into force, or nil. All replicas come to the same result,
// for any body.
func (e *Entry) voters() []uint32 {
	var r reader
	switch {
	case e.Kind == Voters:
		r = reader{b: e.Body}
	case e.Kind == Open && len(e.Body) > 0:
		r = reader{b: e.Body}
		r.fixed() // the lineage
	default:
		return nil
	}
	ids := r.ids()
	if r.bad || len(r.b) > 0 || len(ids) == 0 {
		return nil
	}
	return ids
}

// foundation is the body of the first entry of a service.
func foundation(lineage uint64, founders []uint32) []byte {
	return appendIDs(binary.LittleEndian.AppendUint64(nil, lineage), founders)
}
