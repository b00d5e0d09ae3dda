package replication

import (
	"fmt"
	"slices"
)

// comparison compares this replica's digests with those of the others, and decides whether it may answer. The state
// that it has read from its disk may be wrong: perhaps its last program ended for that reason. So it first compares its
// state after the first entry of an epoch.
type comparison struct {
	env      *env
	out      *outbox
	ledger   *ledger
	exchange *exchange

	results, states digests
	sentDigest      uint64 // index of the last digest of the state that was sent
	peers           map[uint32]*comparedPeer
	trusted         bool  // whether this replica may answer
	since           int64 // time at which it began to wait for the others' digests; 0 = it has not waited in this epoch
}

type comparedPeer struct{ results, state peerDigests }

// Digest is a checksum of all results up to an index, or of the state there. See Sessions.Digest and Core.StateIs.
type Digest struct{ Index, Sum uint64 }

// digests holds a replica's most recent Digests, the latest first.
type digests [16]Digest

func (d *digests) last() Digest { return d[0] }

// add records x if it is later than all recorded digests, and reports whether it is.
func (d *digests) add(x Digest) bool {
	if x.Index <= d[0].Index {
		return false
	}
	copy(d[1:], d[:])
	d[0] = x
	return true
}

// peerDigests holds the digests that another replica has reported, and how they compare with this replica's.
type peerDigests struct {
	digests
	compared uint64 // log index at which this replica's checksum and the peer's were last compared; 0 = none yet
	differs  bool   // whether this replica's checksum and the peer's differed at their last comparison
}

// sameSince reports whether the last comparison was at the index first or later, and found equal digests.
func (t *peerDigests) sameSince(first uint64) bool { return t.compared >= first && !t.differs }

func (t *peerDigests) compare(own *digests) {
	for _, d := range own {
		for _, e := range t.digests {
			if d.Index == e.Index && d.Index != 0 {
				t.compared, t.differs = d.Index, d.Sum != e.Sum
				return
			}
		}
	}
}

func (c *comparison) peer(id uint32) *comparedPeer {
	if c.peers[id] == nil {
		c.peers[id] = &comparedPeer{}
	}
	return c.peers[id]
}

func (c *comparison) forget(peer uint32) { delete(c.peers, peer) }
func (c *comparison) endEpoch()          { c.since = 0 }
func (c *comparison) trust()             { c.trusted = true }

func (c *comparison) onResults(from uint32, d Digest) {
	if p := c.peer(from); p.results.add(d) {
		p.results.compare(&c.results)
		c.judgeResults()
	}
}

func (c *comparison) onState(from uint32, d Digest) {
	if p := c.peer(from); p.state.add(d) {
		p.state.compare(&c.states)
		c.judgeStates()
	}
}

func (c *comparison) addResults(d Digest) {
	if c.results.add(d) {
		for _, p := range c.peers {
			p.results.compare(&c.results)
		}
		c.judgeResults()
	}
}

func (c *comparison) addState(d Digest) {
	if c.states.add(d) {
		for _, p := range c.peers {
			p.state.compare(&c.states)
		}
		c.judgeStates()
	}
}

func (c *comparison) judgeResults() {
	others := 0
	voters := c.ledger.voters()
	for _, id := range voters {
		if p := c.peers[id]; p != nil && p.results.differs {
			others++
		}
	}
	if 2*others > len(voters) {
		c.out.fail(fmt.Errorf("%w: %d of %d voters have another result in the %d entries up to %d: "+
			"find out why Apply gives different results, then start this replica with an empty directory; if most replicas have ended for this reason, keep their directories, and see 'stampede replica override'",
			ErrDiverged, others, len(voters), DigestEntries, c.results.last().Index))
	}
}

// tellDigest sends the latest digest of the state to the other replicas. It skips earlier ones, because after a start
// the digests of the whole log are computed at once.
func (c *comparison) tellDigest() {
	if c.states.last().Index > c.sentDigest {
		d := c.states.last() // it escapes to the heap
		c.sentDigest = d.Index
		c.out.send(digestMessage, 0, &d)
	}
}

func (c *comparison) judgeStates() {
	voters := c.ledger.voters()
	same, others, silent := 0, 0, 0
	for _, id := range voters {
		switch p := c.peers[id]; {
		case id == c.env.Self || p != nil && p.state.sameSince(1):
			same++
		case p != nil && p.state.differs:
			others++
		case slices.Contains(c.env.members, id):
			silent++
		}
	}
	advice := "the program is not the same version everywhere, Apply uses something other than the state and the command, or a disk has given back other data"
	switch {
	case 2*others > len(voters):
		c.out.fail(fmt.Errorf("%w: that of %d of %d voters differs at entry %d or before: %s; "+
			"start this replica with an empty directory",
			ErrOtherState, others, len(voters), c.states.last().Index, advice))
	case others > 0 && 2*same <= len(voters) && silent == 0:
		c.out.fail(fmt.Errorf("%w, at entry %d or before: %s; keep the directories, "+
			"and see 'stampede replica override'", ErrNoState, c.states.last().Index, advice))
	}
}

// trustDeadline returns when the wait for the others' checksums times out. Replicas of earlier releases do not report checksums at
// the first entry of an epoch.
func (c *comparison) trustDeadline() int64 { return c.since + 3*c.env.StallTimeout }

// deadline returns when the replica answers though the others have not reported their checksums.
func (c *comparison) deadline() int64 {
	if c.exchange.phase != open || c.trusted || c.since == 0 || c.env.now >= c.trustDeadline() {
		return never
	}
	return c.trustDeadline()
}

// compareFirst gives trust if a majority of the voters has the same results and state from the entry opening on.
func (c *comparison) compareFirst(opening uint64) {
	if c.trusted || c.exchange.phase != open || c.results.last().Index < opening {
		return
	}
	if c.since == 0 {
		c.since = max(1, c.env.now)
	}
	voters, same := c.ledger.voters(), 0
	for _, id := range voters {
		p, noState := c.peers[id], c.states.last().Index < opening
		if id == c.env.Self || p != nil && p.results.sameSince(opening) && (noState || p.state.sameSince(opening)) {
			same++
		}
	}
	c.trusted = 2*same > len(voters) || c.env.now >= c.trustDeadline() && len(c.differing()) == 0
}

// differing returns the voters with other results or another state.
func (c *comparison) differing() []uint32 {
	return slices.DeleteFunc(slices.Clone(c.ledger.voters()), func(id uint32) bool {
		p := c.peers[id]
		return p == nil || !p.results.differs && !p.state.differs
	})
}

// distrust says in words why the replica may not answer.
func (c *comparison) distrust() string {
	if ids := c.differing(); len(ids) > 0 {
		return fmt.Sprintf("the state here is not that of processors %s, and no majority of the voters is there to tell which one is right", list(ids))
	}
	return "the replica has just started, applies its log, and compares its state with the others"
}
