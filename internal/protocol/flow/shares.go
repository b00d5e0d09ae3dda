package flow

import (
	"slices"

	"stampede/batch"
	"stampede/wire"
)

// The sequencer divides the window into shares, one for each member, because it hears from every header who has
// something to send.
//
// Half of it is for all members, and half for those that send. Members with a backlog borrow what the other senders do
// not need of that half, as far as the network carries it (capacity.go). For example, with a window of 800 and four
// members, of which member 3 floods a fast link and the others send a little:
//
//	half of the window for all:       400 / 4 = 100 each
//	the other half for a backlog:     400 / 1 = 400 for member 3
//	member 3 has 450 datagrams in flight: its credit is 500 - 450 = 50
//
// A member that was silent can begin with 100 at once, without asking.

// steadyTrips is the number of round trips for which a sender without a backlog needs credit. It allows for late Acks, and
// for a rate that varies.
const steadyTrips = 3

// review makes the sequencer divide the window again, about once per round trip. It returns true if
// the shares must be announced. Each acknowledgement of the sequencer carries them.
// A sequencer that sends data all the time needs no other acknowledgements, but
// it announces the shares once per heartbeat interval, in case a member has received false ones.
func (w *window) review(now int64) (announce bool) {
	if now < w.nextReview {
		return false
	}
	w.nextReview = now + max(w.rtt.Mean(), w.cfg.Ack)
	w.grow(now)
	return w.divide(now) || now >= w.announcedAt+w.cfg.Heartbeat
}

// divide divides the window into shares. It returns true if any share has changed.
func (w *window) divide(now int64) (changed bool) {
	n, size := len(w.senders), w.size()
	active, waiting := 0, w.waiting(now)
	for i := range w.senders {
		if w.senders[i].isActive(now) || now < w.senders[i].waitsUntil {
			active++
		}
	}
	base := size / (2 * n)
	equal := float64(base) + float64(size)/float64(2*max(active, 1)) // a sender's share, unless it lends or borrows
	var spare, lent float64
	for i := range w.senders {
		spare += w.spare(now, &w.senders[i], base, equal)
	}
	if waiting > 0 {
		useful := float64(w.capacity.datagrams(now)) - float64(waiting)*equal // more would only lengthen the queues
		lent = min(spare, max(useful, 0))
	}
	for i := range w.senders {
		m := &w.senders[i]
		share := base
		switch {
		case now < m.waitsUntil:
			share = int(equal + lent/float64(waiting))
		case m.isActive(now):
			share = max(int(equal-w.spare(now, m, base, equal)*lent/max(spare, 1)), base)
		case active == 0:
			share = size / n
		}
		share = w.wholeTrains(max(1, min(share, w.cfg.History, w.networkShare(m, now, waiting))))
		changed = changed || share != m.share
		m.share = share
	}
	return changed
}

// spare returns how much of an equal share a sender without a backlog can lend. It keeps at least base, and enough for its
// present rate.
func (w *window) spare(now int64, m *sender, base int, equal float64) float64 {
	if !m.isActive(now) || now < m.waitsUntil {
		return 0
	}
	needed := max(float64(base), m.rate*float64(steadyTrips*w.rtt.Mean()))
	return max(equal-needed, 0)
}

// wholeTrains rounds a large share down to whole trains, because what is left over would be sent as a short train of its own.
func (w *window) wholeTrains(share int) int {
	train := max(1, min(batch.MaxTrainBytes/w.cfg.Datagram, batch.SafeSegments))
	if rest := share % train; share >= 4*train && rest < train/2 {
		return share - rest
	}
	return share
}

// quietShare is the least share of a member that does not wait, so that it can send a few messages at once.
const quietShare = 4

// networkShare returns a member's part of the network's limit, if so many members wait.
func (w *window) networkShare(m *sender, now int64, waiting int) int {
	switch {
	case !w.isLimited():
		return w.cfg.Window
	case now < m.waitsUntil:
		return (w.limit.Window + waiting/2) / waiting
	}
	return max(w.limit.Window/len(w.senders), quietShare)
}

// announceShares appends as many shares as fit into room bytes. The next Ack continues with the others.
func (w *window) announceShares(now int64, a *wire.Ack, room int) {
	end := min(w.nextShare+max(room/wire.ShareBytes, 0), len(w.senders))
	for i := w.nextShare; i < end; i++ {
		a.Shares = append(a.Shares, wire.Share{Member: w.cfg.Members[i], Share: uint32(w.senders[i].share)})
	}
	w.nextShare = end % len(w.senders)
	w.announcedAt = now
}

// applyShares adopts the shares that the sequencer has announced.
func (w *window) applyShares(shares []wire.Share) {
	for _, sh := range shares {
		if i, ok := slices.BinarySearch(w.cfg.Members, sh.Member); ok {
			w.senders[i].share = max(1, int(min(sh.Share, uint32(w.cfg.History))))
		}
	}
}
