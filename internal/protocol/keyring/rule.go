package keyring

import (
	"cmp"
	"slices"

	"stampede/internal/protocol/seal"
)

// The header names a key by its ID. If a single bit selected the key, all hosts would have to agree which of the two valid
// keys is number 0.

// A Host is another processor, as this one knows it.
type Host struct {
	Keys     [seal.MaxKeys]seal.ID // its valid keys, with the one that seals first; 0 stands for none
	Member   bool                  // whether it is in this processor's configuration
	Heard    bool                  // whether its datagrams arrive, so that it could become a member
	Unlisted bool                  // whether the expected hosts are listed, and it is not among them
}

// Step brings the valid keys as near to the wanted ones as the other hosts allow, and reports whether they have changed.
// expected is the number of hosts that the cluster should have, or 0.
func (r *Ring) Step(others []Host, expected int) (changed bool) {
	before := r.Valid()
	c := r.count(others, expected)
	r.acceptWanted()
	r.choose(&c)
	if valid := r.Valid(); len(valid) > 1 && r.mayForget(valid[1], &c) {
		r.sealer.Drop(valid[1])
		r.acceptWanted()
		r.choose(&c)
	}
	return !slices.Equal(before, r.Valid())
}

// TryOtherKey makes a processor that hears nobody seal with the other key of its file, and reports whether it does. Call it
// now and then while datagrams arrive that no valid key opens. Hosts with the files CB and BA have a key in common, but
// cannot tell each other so while they seal with C and A. Two groups of such hosts stay apart until their files are equal,
// because a group that tried its other key could be made to use the old one by any stranger.
func (r *Ring) TryOtherKey(others []Host) bool {
	hearsSomebody := slices.ContainsFunc(others, func(h Host) bool { return h.Member || h.Heard })
	valid := r.Valid()
	if hearsSomebody || r.chosen != 0 || len(valid) == 1 || !r.wants(valid[1]) {
		return false
	}
	r.sealer.Use(valid[1])
	return true
}

// census says which keys the other hosts have.
type census struct {
	holders     map[seal.ID]int // number of other hosts that accept each key
	users       map[seal.ID]int // number of other members that seal with each key
	members     int             // including this processor
	hasMajority bool
}

// count takes the census. Hosts outside the configuration count, because a key that they lack may be what keeps them out.
// Unlisted ones do not, or a removed host could bring the old key back.
func (r *Ring) count(others []Host, expected int) census {
	c := census{holders: map[seal.ID]int{}, users: map[seal.ID]int{}, members: 1}
	for _, h := range others {
		if h.Member {
			c.members++
			c.users[h.Keys[0]]++
		}
		if h.Member || h.Heard && !h.Unlisted && r.source == File {
			for _, id := range h.Keys {
				c.holders[id]++
			}
		}
	}
	c.hasMajority = 2*c.members > max(expected, 1+len(others))
	return c
}

// acceptWanted makes the wanted keys valid, as far as there is room.
func (r *Ring) acceptWanted() {
	for i, id := range r.wantedIDs {
		if valid := r.Valid(); len(valid) < seal.MaxKeys && !slices.Contains(valid, id) {
			r.sealer.Add(r.wanted[i]) // The condition excludes its errors.
		}
	}
}

// choose makes the best valid key the one that seals.
func (r *Ring) choose(c *census) {
	valid := r.Valid()
	support := func(id seal.ID) int {
		if id == r.chosen && r.wants(id) {
			// Each member counts twice, so a command holds unless the outsiders with the other key outnumber the members.
			return c.holders[id] + c.members
		}
		return c.holders[id]
	}
	users := func(id seal.ID) int { return c.users[id] + oneIf(id == valid[0]) }
	best := slices.MaxFunc(valid, func(a, b seal.ID) int {
		return cmp.Or(
			cmp.Compare(support(a), support(b)),
			cmp.Compare(oneIf(r.wants(a)), oneIf(r.wants(b))),
			// So a key that was merely added is not used, wherever it stands in the file.
			cmp.Compare(users(a), users(b)),
			// A restarted processor begins with the first key of its file. If its only peer uses the last, that is the cluster's choice.
			cmp.Compare(slices.Index(r.wantedIDs, a), slices.Index(r.wantedIDs, b)),
			// All members must prefer the same of two unwanted keys, to make room for a third.
			cmp.Compare(a, b),
		)
	})
	r.sealer.Use(best)
	if best != r.chosen {
		r.chosen = 0
	}
}

// mayForget reports whether a valid key that does not seal can be dropped.
func (r *Ring) mayForget(id seal.ID, c *census) bool {
	if r.wants(id) || c.users[id] > 0 {
		return false
	}
	valid := r.Valid()
	needsRoom := slices.ContainsFunc(r.wantedIDs, func(id seal.ID) bool { return !slices.Contains(valid, id) })
	return c.hasMajority || r.chosen != 0 || r.source == Secret || needsRoom
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
