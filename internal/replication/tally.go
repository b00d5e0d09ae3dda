package replication

import "slices"

// Digest is a checksum of all results up to an index, or of the state there. See Sessions.Digest and Core.StateIs.
type Digest struct{ Index, Sum uint64 }

// digests holds a replica's most recent Digests, the latest first.
type digests [16]Digest

// add records x if it is later than all recorded digests, and reports whether it is.
func (d *digests) add(x Digest) bool {
	if x.Index <= d[0].Index {
		return false
	}
	copy(d[1:], d[:])
	d[0] = x
	return true
}

// tally holds the replicas' digests of one kind, and what follows from them for this replica. The conclusions outlast
// the digests: a dispute does not end because the other side has left.
type tally struct {
	self      uint32
	replicas  map[uint32]*digests
	last      Digest   // this replica's latest digest
	agreed    uint64   // highest index at which a majority of the voters had this replica's digest
	dispute   uint64   // an index above agreed at which a voter had another digest; 0 = none
	differing []uint32 // the voters that had another digest during the dispute
}

func newTally(self uint32) tally { return tally{self: self, replicas: map[uint32]*digests{self: {}}} }

// add records the digest of a replica. If a majority of the voters shares a digest that differs from this replica's,
// add returns its index, and otherwise 0.
func (t *tally) add(from uint32, d Digest, voters []uint32) (outvoted uint64) {
	if t.replicas[from] == nil {
		t.replicas[from] = new(digests)
	}
	if !t.replicas[from].add(d) {
		return 0
	}
	t.last = t.replicas[t.self][0]
	own, ok := t.sum(t.self, d.Index)
	if !ok || d.Index <= t.agreed {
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

// sum returns the checksum that a replica has reported for an index above 0.
func (t *tally) sum(id uint32, index uint64) (sum uint64, ok bool) {
	if list := t.replicas[id]; list != nil {
		for _, d := range list {
			if d.Index == index {
				return d.Sum, true
			}
		}
	}
	return 0, false
}
