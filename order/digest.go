package order

import "stampede/wire"

// If two copies of a datagram arrive, compareCopy notices a forged one. But perhaps only the forged
// one arrives, because the true one was lost. So members also compare a digest of all datagrams
// that they have freed, in the agreed order. It is the same for all that have received the same.
//
// The digest is computed from the checksums of the datagrams. Sealed datagrams have none, and only
// their headers count. That takes little time, and only a member can forge them. Two datagrams with
// one number nearly always have different headers, for example another aru.
//
// Each acknowledgement contains the digest of what its sender has freed. positionLog has this
// processor's digest at each position, to compare it with. A member that always has data to send
// needs no other acknowledgements, but it sends one for the digest every digestInterval.

// digestInterval is the longest time between two acknowledgements to all members, in heartbeat
// intervals.
const digestInterval = 5

// digestFactor makes the digest depend on the order of the datagrams.
const digestFactor = 0x9E3779B1

// nextDigest returns the digest after one more datagram, which is held.
func nextDigest(digest uint32, sl *slot) uint32 {
	sum := sl.checksum
	if sum == 0 {
		sum = wire.Checksum([][]byte{sl.bytes[:wire.HeaderBytes]})
	}
	return digest*digestFactor + sum
}

// reportedDigest is a digest from a member's acknowledgement.
type reportedDigest struct {
	position uint64 // position in the agreed order up to which the digest (hash) covers the datagrams; 0 = no digest
	digest   uint32
}

// digestCheck is the state of the comparison of one member's digests with this processor's.
type digestCheck struct {
	differ  int            // number of consecutive digests (hashes of freed datagrams) from the member that differed from this processor's
	pending reportedDigest // member's digest (hash) that cannot be compared until this processor has freed as many datagrams
}

// checkDigest compares the digest that member i has reported with that of this processor at the same
// position. If this processor has not freed as much yet, the comparison waits until it has. Later
// digests do not replace the one that waits: the member can have freed more in every
// acknowledgement, and then none would ever be compared.
func (a *audit) checkDigest(i int, theirs reportedDigest) {
	a.comparePendingOf(i)
	switch d := &a.digests[i]; {
	case theirs.position <= a.freed:
		a.compareDigest(i, theirs)
	case d.pending.position == 0 || theirs.position < d.pending.position: // a lower one shows that the first was false
		d.pending = theirs
	}
}

// comparePending compares the digests that no longer need to wait.
func (a *audit) comparePending() {
	for i := range a.digests {
		a.comparePendingOf(i)
	}
}

func (a *audit) comparePendingOf(i int) {
	if d := &a.digests[i]; d.pending.position <= a.freed {
		a.compareDigest(i, d.pending)
		d.pending = reportedDigest{}
	}
}

// compareDigest compares the digest that member i has reported with that of this processor at the same
// position. One acknowledgement may be false, so two in a row must differ. If at least half of all
// members differ from this processor, it isolates itself, and the others can stay together.
func (a *audit) compareDigest(i int, theirs reportedDigest) {
	if !a.positions.has(theirs.position, a.aru) {
		return // there is none, or the digest of this processor there is not known any more
	}
	d := &a.digests[i]
	if theirs.digest == a.positions.at(theirs.position).digest {
		d.differ = 0
		return
	}
	d.differ++
	count := 0
	for k := range a.digests {
		if a.digests[k].differ > 1 {
			count++
		}
	}
	if 2*count >= len(a.digests) {
		a.isolate(i, otherDigest)
	}
}
