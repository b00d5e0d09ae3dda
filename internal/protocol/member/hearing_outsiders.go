package member

import (
	"slices"

	"stampede/internal/backoff"
	"stampede/wire"
)

// wanted is a membership that the set rule wants instead of the present one.
type wanted struct {
	set   []wire.ProcessorID // membership that the reports of who hears whom last called for instead of the current one; nil = none is wanted
	since int64              // time (ns) since which the current membership differs from the one computed from who hears whom; 0 = it does not
	pause int64              // backoff in ns before the current configuration is ended in favor of a newly computed membership
}

// membershipDiffers reports whether the set rule has wanted another membership
// for two JoinIntervals. It is not enough that another processor is heard: if it
// does not fit the set, a new configuration would leave it out again.
//
// Members can disagree. For example, 1 crashes. Its last Beacon has reached 3, but not 2. So 3
// wants {1, 2, 3}, and 2 forms {2, 3} again. Each time that the same membership was wanted in vain,
// this processor waits twice as long.
func (h *hearing) membershipDiffers(now int64) bool {
	w, set := &h.wanted, []wire.ProcessorID(nil)
	if h.neighbours.hasOutsiders(now) {
		set = h.ownSet(now)
	}
	if set == nil || h.current.consistsOf(set) {
		*w = wanted{}
		return false
	}
	if w.since == 0 {
		w.since = now
	}
	first, longest := 2*h.joinInterval, 64*h.joinInterval
	if !slices.Equal(w.set, set) {
		w.set, w.pause = set, first
	}
	if now-w.since < w.pause {
		return false
	}
	w.pause = backoff.Grow(w.pause, 2, first, longest)
	return true
}

// restartWait restarts the wait of membershipDiffers, because a configuration has begun.
func (h *hearing) restartWait() { h.wanted.since = 0 }
