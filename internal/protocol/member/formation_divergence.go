package member

import "slices"

// If somebody forges datagrams, or a member has a bug, members can hold different datagrams under
// one number. Then they would deliver different messages at the end of their old configuration. So
// each member sends a digest of all that it holds of it, with its Hold. The digest that most
// members of an old configuration have sent counts. The others isolate themselves (machine_isolate.go). For
// example, 3 holds a forged datagram:
//
//	2 → 1   Hold, digest 5
//	3 → 1   Hold, digest 8
//	1 → 3   Hold, digest 5: 3 isolates itself, and 1 and 2 try again

const otherDatagrams = "it and other members have received other datagrams than this processor"

// allSentHold reports whether this processor leads, and all members have sent Hold.
func (a *attempt) allSentHold() bool { return a.leads && !slices.Contains(a.collected.sentHold, false) }

// allHold reports whether this processor leads, and all members have said Hold, those of each old
// configuration with the same digest.
func (a *attempt) allHold() bool {
	if !a.allSentHold() {
		return false
	}
	for i, old := range a.old {
		if a.collected.digests[i] != a.collected.digests[slices.Index(a.old, old)] {
			return false
		}
	}
	return true
}

// overruledBy returns -1 if the digest of member i counts, otherwise a member whose digest counts
// instead. If two digests are equally frequent, the one with the lowest member counts.
func (a *attempt) overruledBy(i int) int {
	if !a.allSentHold() {
		return -1
	}
	count := map[uint64]int{}
	best := i
	for k, d := range a.collected.digests {
		if a.old[k] == a.old[i] {
			count[d]++
		}
	}
	for k, d := range slices.Backward(a.collected.digests) {
		if a.old[k] == a.old[i] && count[d] >= count[a.collected.digests[best]] {
			best = k
		}
	}
	if a.collected.digests[best] == a.collected.digests[i] {
		return -1
	}
	return best
}
