package replication

import (
	"cmp"
	"slices"
)

// Digest is a checksum of all results up to an index, or of the state there. See Sessions.Digest and Core.StateIs.
type Digest struct{ Index, Sum uint64 }

// digests holds the Digests of a replica that may still be compared, by ascending index.
type digests []Digest

const (
	// maxDigests limits the digests of one replica and kind. They take 64 KiB, and cover a lag of 262,144 entries.
	maxDigests = 4096
	// recentDigests is how many of the latest digests thin keeps, whatever their indexes.
	recentDigests = 16
)

// search returns the place of an index in d, and whether d has it.
func (d digests) search(index uint64) (int, bool) {
	return slices.BinarySearchFunc(d, index, func(x Digest, index uint64) int { return cmp.Compare(x.Index, index) })
}

// thin makes room in a full list. It keeps the multiples of a power of two, so the lists of all replicas keep common
// indexes. A digest covers all earlier entries, so a difference is found later, but not missed.
func (d digests) thin() digests {
	recent := d[len(d)-recentDigests].Index
	for stride := uint64(DigestEntries); len(d) > maxDigests*3/4; stride *= 2 {
		d = slices.DeleteFunc(d, func(x Digest) bool { return x.Index < recent && x.Index%stride != 0 })
	}
	return d
}

// tally holds the replicas' digests of one kind, and what follows from them for this replica. The conclusions outlast
// the digests: a dispute does not end because the other side has left.
type tally struct {
	self      uint32
	replicas  map[uint32]digests
	last      Digest   // this replica's latest digest
	agreed    uint64   // highest index at which a majority of the voters had this replica's digest
	dispute   uint64   // an index above agreed at which a voter had another digest; 0 = none
	differing []uint32 // the voters that had another digest during the dispute
}

func newTally(self uint32) tally { return tally{self: self, replicas: map[uint32]digests{}} }

// add records the digest of a replica. If a majority of the voters shares a digest that differs from this replica's,
// add returns its index, and otherwise 0.
func (t *tally) add(from uint32, d Digest, voters []uint32) (outvoted uint64) {
	if from == t.self && d.Index > t.last.Index {
		t.last = d
	}
	if !t.record(from, d) {
		return 0
	}
	own, ok := t.sum(t.self, d.Index)
	if !ok {
		return 0
	}
	votes := map[uint64]int{}
	for _, id := range voters {
		sum, ok := t.sum(id, d.Index)
		if !ok {
			continue
		}
		if votes[sum]++; sum == own {
			continue
		}
		if 2*votes[sum] > len(voters) {
			return d.Index
		}
		if !slices.Contains(t.differing, id) {
			t.dispute, t.differing = max(t.dispute, d.Index), append(t.differing, id)
		}
	}
	if 2*votes[own] > len(voters) {
		if t.agreed = d.Index; t.agreed >= t.dispute {
			t.dispute, t.differing = 0, nil
		}
	}
	return 0
}

// retract drops the digests of a replica, and ends a dispute that rests on them alone.
func (t *tally) retract(id uint32) {
	delete(t.replicas, id)
	t.differing = slices.DeleteFunc(t.differing, func(other uint32) bool { return other == id })
	if id == t.self {
		t.last = Digest{}
		t.differing = nil
	}
	if len(t.differing) == 0 {
		t.dispute = 0
	}
}

// record keeps a digest until a majority has agreed on its index or a later one. It reports whether the digest is new.
func (t *tally) record(from uint32, d Digest) bool {
	list := t.replicas[from]
	if d.Index <= t.agreed || len(list) > 0 && d.Index <= list[len(list)-1].Index {
		return false
	}
	settled, _ := list.search(t.agreed + 1)
	list = slices.Delete(list, 0, settled)
	if len(list) == maxDigests {
		list = list.thin()
	}
	t.replicas[from] = append(list, d)
	return true
}

// sum returns the checksum that a replica has reported for an index.
func (t *tally) sum(id uint32, index uint64) (sum uint64, ok bool) {
	list := t.replicas[id]
	if i, ok := list.search(index); ok {
		return list[i].Sum, true
	}
	return 0, false
}
