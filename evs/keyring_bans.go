package evs

import (
	"slices"

	"stampede/internal/protocol/seal"
)

// A key file can be older than the cluster's keys. So a processor bans the keys that were dropped or replaced, and has the
// members drop them again if one of them accepts such a key.

// wasReplaced reports whether this processor remembers a change away from a key, or its drop.
func (r *keyring) wasReplaced(id seal.ID) bool {
	return id == r.former || slices.Contains(r.dropped, id)
}

// ban keeps a key file from making a key valid again.
func (r *keyring) ban(id seal.ID) {
	const maxBanned = 100 // A member may lie, and drop very many.
	r.dropped = append(r.dropped[max(len(r.dropped)-maxBanned, 0):], id)
	r.file.setKeys(r.ids(), slices.Clone(r.dropped))
	if !slices.Contains(r.sealer.Keys(), id) {
		r.file.checkSoon() // The file may have the key, and no change of the valid keys follows that would find it.
	}
}

// banIfGone bans a key unless it is valid, banned already, or left to the other members by noteMembers.
func (r *keyring) banIfGone(id seal.ID) {
	isLeftToOthers := r.hasMet && id == r.untried
	if !isLeftToOthers && !slices.Contains(r.sealer.Keys(), id) && !slices.Contains(r.dropped, id) {
		r.ban(id)
	}
}

// noteMembers notes the members of a regular configuration. If this processor has met nobody until a reload replaced its
// key, that key may be the cluster's last one, or its next one, which this host got too early. Only the other members know
// which, and they repeat a drop that they remember. So this processor forgets that it has replaced the key.
func (r *keyring) noteMembers(members []Member) {
	if r.sealer == nil || r.hasMet || len(members) == 1 {
		return
	}
	r.hasMet = true
	if r.untried == r.sealer.Keys()[0] {
		r.untried = 0
	}
	if r.former == r.untried {
		r.former = 0
	}
	r.dropped = slices.DeleteFunc(r.dropped, func(id seal.ID) bool { return id == r.untried })
	r.file.setKeys(r.ids(), slices.Clone(r.dropped))
}

// noteReplacement notes that a reload begins to replace the key in use.
func (r *keyring) noteReplacement() {
	r.untried = 0
	if !r.hasMet {
		r.untried = r.sealer.Keys()[0]
	}
}

// missedDrop returns the change that drops a banned key which a member still accepts. That member cannot tell it from the
// next key of a rotation, so those that remember the drop must act. A secret may return to an earlier value.
func (r *keyring) missedDrop(members []Member) (c keyChange, found bool) {
	if len(r.dropped) == 0 || r.cfg.Secret != nil {
		return c, false
	}
	valid := r.sealer.Keys()
	for _, m := range r.ofMembers(members) {
		for _, id := range m.keys.IDs {
			if slices.Contains(r.dropped, seal.ID(id)) && !slices.Contains(valid, seal.ID(id)) {
				return keyChange{use: uint32(valid[0]), drop: id, number: r.number}, true
			}
		}
	}
	return c, false
}
