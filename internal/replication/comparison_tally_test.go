package replication

import "testing"

func TestWrongReplicaIsOutvotedAtAnyLag(t *testing.T) {
	// All numbers count digests. A negative lag means that the wrong replica is ahead of the others.
	for lag, within := range map[int]int{0: 0, 17: 0, -17: 0, maxDigests - 1: 0, 50_000: 32, -50_000: 32} {
		const firstWrong = 5001
		tally, outvoted := newTally(3), uint64(0)
		report := func(id uint32, n int) {
			d := Digest{Index: uint64(max(0, n)) * DigestEntries}
			if id == 3 && n >= firstWrong {
				d.Sum = 1
			}
			outvoted = max(outvoted, tally.add(id, d, []uint32{1, 2, 3})/DigestEntries)
			if kept := len(tally.replicas[id]); kept > maxDigests {
				t.Fatalf("lag %d: %d digests are kept", lag, kept)
			}
		}
		for n := 1; n < 100_000 && outvoted == 0; n++ {
			report(1, n+min(0, lag))
			report(2, n+min(0, lag))
			report(3, n-max(0, lag))
		}
		if outvoted < firstWrong || outvoted > uint64(firstWrong+within) {
			t.Errorf("lag %d: outvoted at digest %d, want %d to %d", lag, outvoted, firstWrong, firstWrong+within)
		}
	}
}
