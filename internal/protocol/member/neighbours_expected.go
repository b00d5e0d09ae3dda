package member

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"stampede/wire"
)

// Members that expect different processors can disagree about the quorum (votes.go), so operators are told of them. The
// setting changes during a configuration, and therefore travels in Joins and Beacons, as a wire.Note. Nothing is known
// of a member that expects nobody, or is fenced.

// expectationOf returns the note that describes a setting. It is zero if nobody is expected.
func expectationOf(v Voters) wire.Note {
	n := wire.Note{Expected: uint16(v.Count)}
	if len(v.IDs) > 0 {
		var ids []byte
		for _, id := range slices.Sorted(slices.Values(v.IDs)) {
			ids = binary.LittleEndian.AppendUint32(ids, uint32(id))
		}
		sum := sha256.Sum256(ids)
		n.Digest = [4]byte(sum[:])
	}
	return n
}

// asList returns the note of a setting that lists its voters, and means the same as the setting of n.
func asList(n wire.Note) wire.Note {
	if n.Digest != [4]byte{} {
		return n
	}
	return expectationOf(Voters{IDs: Voters{Count: int(n.Expected)}.List(), Count: int(n.Expected)})
}

// haveSameVoters reports whether two notes describe the same voters. It compares their numbers first, because a peer can
// claim any number, and asList takes time and memory for each voter.
func haveSameVoters(a, b wire.Note) bool {
	return a == b || a.Expected == b.Expected && asList(a) == asList(b)
}

// noteExpected takes over what a peer's Join or Beacon says that it expects.
func (n *neighbours) noteExpected(p *peer, j *wire.Join) {
	note, _ := j.Note(p.id)
	if note == p.expects {
		return
	}
	p.expects = note
	if n.current.isMember(p) {
		n.compareExpected()
	}
}

// expectDifference describes how a peer's expectation differs from that of this processor. It returns "" if it is the same, or
// unknown.
func (n *neighbours) expectDifference(p *peer) string {
	own, other := n.expects, p.expects
	if !n.cfg.countsVotes() || other.Expected == 0 || haveSameVoters(own, other) {
		return ""
	}
	const cure = ": set the same expect on all hosts, and reload"
	describe := func(e wire.Note) string {
		if e.Digest == [4]byte{} {
			return fmt.Sprintf("expect = %d", e.Expected)
		}
		return fmt.Sprintf("a list of %d in expect", e.Expected)
	}
	if describe(other) == describe(own) {
		return "has other ids in expect than this processor" + cure
	}
	return fmt.Sprintf("has %s, this processor %s", describe(other), describe(own)) + cure
}

// compareExpected notes which members expect other processors. It reports those that did not before, in one problem.
func (n *neighbours) compareExpected() {
	var news []*peer
	for _, p := range n.list {
		before := p.expectDiffers
		p.expectDiffers = n.expectDifference(p)
		if !n.current.isMember(p) {
			p.expectDiffers = ""
		}
		if p.expectDiffers != "" && p.expectDiffers != before {
			news = append(news, p)
		}
	}
	if len(news) == 0 {
		return
	}
	what := news[0].expectDiffers + ", or the members can disagree about the quorum"
	if len(news) > 1 {
		what += fmt.Sprintf(". The setting also differs at %d more", len(news)-1)
	}
	n.report(n.problemWith(news[0].id, what))
}
