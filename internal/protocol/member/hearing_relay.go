package member

import "stampede/wire"

// unheard caches the peers whose rows must be relayed: this processor hears some processor that does not hear them.
type unheard struct {
	peers []*peer
	at    int64 // time (ns) at which the list of peers that some other processor cannot hear was computed
}

// rowsToRelay returns the peers whose rows other processors can only learn from
// this one: someone that this processor hears does not hear them. For example,
// if B hears A and C, but they do not hear each other, B relays both rows.
//
// That takes time for each pair of processors. So it is computed again only if a row has changed.
// While a large cluster starts, rows change all the time, so there it is done once per
// reviewInterval.
func (h *hearing) rowsToRelay(now int64) (relay []*peer) {
	if u := &h.unheard; h.changedAt >= u.at && (!h.large || now-u.at >= h.reviewInterval()) {
		*u = unheard{h.findUnheard(), now}
	}
	for _, p := range h.unheard.peers {
		if h.neighbours.isFresh(p, now) && !p.leaving {
			relay = append(relay, p)
		}
	}
	return relay
}

func (h *hearing) findUnheard() (peers []*peer) {
	hearers := countHearers(h.neighbours.list, h.row.hears)
	for i, p := range h.neighbours.list {
		others := len(h.row.hears)
		if listed(h.row.hears, p.id) {
			others-- // p does not hear itself
		}
		if hearers[i] < others {
			peers = append(peers, p)
		}
	}
	return peers
}

// countHearers returns, for each peer, how many of those in a list hear it. It
// merges ascending lists, because a thousand processors make a million pairs.
func countHearers(peers []*peer, list []wire.ProcessorID) []int {
	count, ids := make([]int, len(peers)), make([]wire.ProcessorID, len(peers))
	for i, p := range peers {
		ids[i] = p.id
	}
	eachCommon(list, ids, func(hearer int) {
		eachCommon(peers[hearer].row.hears, ids, func(k int) { count[k]++ })
	})
	return count
}

// eachCommon calls f with the index in ids of each processor that is in list, too. Both ascend.
func eachCommon(list, ids []wire.ProcessorID, f func(k int)) {
	k := 0
	for _, id := range list {
		for k < len(ids) && ids[k] < id {
			k++
		}
		if k < len(ids) && ids[k] == id {
			f(k)
		}
	}
}
