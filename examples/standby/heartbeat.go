package main

import (
	"context"
	"slices"
	"time"

	"stampede/evs"
)

// The daemons notice a copy that ends, but not one that hangs or is stopped. So the copies send heartbeats. They measure
// silence in the heartbeats of the others, and not with a clock: these are AGREED, so all copies decide alike, at the same event.
const (
	beatInterval = 500 * time.Millisecond
	silentBeats  = 4 // A copy is silent after so many heartbeats for each member of the round, which is 3 s with three copies.
)

// noteBeat handles a heartbeat of the present round. It begins a new round without the copies that have fallen silent,
// or with the sender if that has returned.
func (s *standby) noteBeat(ctx context.Context, e evs.Event, from address) error {
	r := &s.round
	if !slices.Contains(r.members, from) {
		return s.begin(ctx, e, append(slices.Clone(r.members), from))
	}
	r.beats++
	r.heard[from] = r.beats
	var live []address
	for _, a := range r.members {
		if r.beats-r.heard[a] < silentBeats*len(r.members) {
			live = append(live, a)
		} else {
			s.log.Printf("the copy on host %d is silent", a.processor)
		}
	}
	if len(live) < len(r.members) {
		return s.begin(ctx, e, live)
	}
	return nil
}
