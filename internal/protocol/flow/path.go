package flow

import "slices"

// path is what has been measured of the way to a member and back.
type path struct {
	least int64 // shortest round trip ever; 0 = unknown
	base  int64 // shortest lasting round trip since the last drain, which includes the queues of other traffic

	undrained int64 // standing round trip before the last drain

	trips   [settleRounds]int64 // the latest round trips, the newest first
	samples int                 // number of round trips since the last decrease
	fresh   int                 // rounds for which the newest round trip still counts

	lost int // datagrams that the member has lost in this round
}

// maxJitter is how far the base may lie above the shortest round trip since the last drain. With more, it would stay near
// the peak of a queue that TCP fills and empties.
const maxJitter = 1 * ms

func (p *path) noteBound(trip int64) {
	switch {
	case trip <= 0:
	case p.least == 0, trip < p.least:
		p.least, p.base = trip, trip
	default:
		p.base = min(p.base, trip+maxJitter)
	}
}

func (p *path) noteTrip(trip int64) {
	if trip > 0 {
		p.noteBound(trip)
		copy(p.trips[1:], p.trips[:])
		p.trips[0], p.fresh = trip, settleRounds
		p.samples++
		p.base = min(p.base, slices.Max(p.trips[:])) // after one lucky probe, all jitter would look like our queue
	}
}

// standing returns the shortest recent round trip. A burst, or a host that was preempted, does not raise it.
func (p *path) standing() int64 { return max(slices.Min(p.trips[:]), p.least) }

// rebase attributes the delay that remains after a drain to other traffic. A small rest of a much longer delay is
// still our own. The oldest round trip does not count, because a TCP stream that has just begun doubles its queue in that time.
// rate is the recent datagrams per ns.
func (p *path) rebase(rate float64) {
	p.base = max(min(p.trips[0], p.trips[1]), p.least)
	target := int64(min(max(queueTarget/rate, minTarget/2), maxTarget))
	if p.base <= p.least+min(target, max((p.undrained-p.least)*2/3, minTarget/2)) {
		p.base = p.least
	}
}

// summary has the worst values of all paths in a round.
type summary struct {
	delay    int64 // standing queueing delay, including that of other traffic
	distance int64 // round trip without queues
	base     int64 // round trip without our own queue

	factor  float64 // by which the window must be multiplied to meet the target; at most 1
	slowest int     // member that sets factor
	growth  float64 // fraction by which the window may grow

	lost     int
	lossiest int // member that has lost these datagrams
}

// survey summarizes a round, and begins the next. target is the least queueing delay that each path may have.
func survey(paths []path, target int64) summary {
	s := summary{factor: 1, growth: 1}
	for i := range paths {
		// A long path or a queue of other traffic raises the target of all paths, because the window that it needs leaves in bursts.
		target = max(target, (paths[i].base-paths[i].least)*3/4, paths[i].least*3/4)
	}
	for i := range paths {
		p := &paths[i]
		if p.lost > s.lost {
			s.lost, s.lossiest = p.lost, i
		}
		s.distance, s.delay = max(s.distance, p.least), max(s.delay, p.standing()-p.least)
		s.base = max(s.base, p.base)
		if p.fresh > 0 {
			room := max(1-float64(max(p.trips[0], p.trips[1])-p.base)/float64(target), 0)
			s.growth = min(s.growth, room*room*room*3/4+room/4) // doubles at an empty queue, and nears the target slowly
			factor := float64(p.base+target) / float64(p.standing())
			if factor < s.factor && p.samples >= len(p.trips) {
				s.factor, s.slowest = factor, i
			}
		}
		p.lost, p.fresh = 0, max(p.fresh-1, 0)
	}
	return s
}
