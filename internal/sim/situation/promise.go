package situation

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"stampede/internal/protocol/core"
	"stampede/internal/sim"
)

// This file decides where a promise of docs/promises.md applies: under a steady load, a slow minority does not delay the
// other members. Two of its five limits, on SAFE messages and on floods, concern the load. The others concern a slow
// sequencer, a membership change and a full retransmission buffer.

// PromisedP99 is the latency within which the healthy members deliver 99 % of each other's messages.
const PromisedP99 = 5 * ms

const (
	detect      = 300 * ms               // the default failure timeout
	maxRackTrip = 250 * time.Microsecond // the longest round trip within a rack
)

// PromisesLatency reports whether [PromisedP99] applies to a run of the situation. It considers only racks with links of at
// least 1 Gbit/s and no limit on packets. With the zero Speed, it reports whether the promise can apply to any run.
func (s *Situation) PromisesLatency(run sim.Speed) bool {
	inFastRack := s.sum.trip <= maxRackTrip && s.slowestLink() >= fastMbit && s.sum.packets == 0
	if !inFastRack || !s.hasSteadyLoad() || !s.hasHealthyMajority() {
		return false
	}
	sendsSafe := s.sum.guarantee == "safe" || s.sum.guarantee == "any"
	changeWaits := run.Changes > 0 && s.canDelayChange()
	senderBlocks := s.longestLag(run).Seconds() > bufferedSeconds(s.sum.hosts, s.sum.byteRate)
	return !sendsSafe && s.hasHealthySequencer() && !changeWaits && !senderBlocks
}

// slowestLink returns the lowest rate of a host's link in Mbit/s, apart from faults.
func (s *Situation) slowestLink() float64 { return min(s.sum.mbit, cmp.Or(s.sum.lastMbit, s.sum.mbit)) }

// hasSteadyLoad reports whether all loads have fixed rates, which the links would carry even if each host sent as much as
// the busiest.
func (s *Situation) hasSteadyLoad() bool {
	mbit := float64(s.sum.hosts-1) * s.sum.byteRate * 8 / 1e6
	return !s.sum.unsteady && mbit < s.slowestLink()
}

// hasHealthyMajority reports whether most hosts are measured, and nothing disturbs any of these.
func (s *Situation) hasHealthyMajority() bool {
	for _, c := range s.disturbances() {
		ignoresPlace := s.placed(c) == c.condition
		if c.place == "all" || ignoresPlace || s.sum.healthy != "" {
			return false
		}
	}
	return !s.sum.hiccups && 2*len(s.healthy()) > s.sum.hosts
}

// hasHealthySequencer reports whether the first sequencer is healthy, and so is the busiest host, to which the role moves.
func (s *Situation) hasHealthySequencer() bool {
	healthy := s.healthy()
	if strings.Contains(s.sum.load, "BUSIEST") && !slices.Contains(healthy, s.expand("BUSIEST")) {
		return false
	}
	return slices.Contains(healthy, "1")
}

// canDelayChange reports whether a member can be slow while it takes part in a membership change. After a single crash or
// outage, it is either excluded or healthy again.
func (s *Situation) canDelayChange() bool {
	all := s.disturbances()
	return len(all) > 1 || len(all) == 1 && all[0].lasting
}

// longestLag returns how far the faults make a member lag. It uses the measured lag only for lasting conditions, because
// slow repairs after an outage would otherwise excuse the delays that they cause.
func (s *Situation) longestLag(run sim.Speed) (lag time.Duration) {
	for _, c := range s.disturbances() {
		switch {
		case c.lasting:
			lag = max(lag, run.Lag)
		case !c.planned:
			silence := cmp.Or(c.duration, detect)
			lag = max(lag, min(silence, detect))
		}
	}
	return lag
}

// bufferedSeconds returns the lag that the default history covers for a sender of so many bytes a second. This is the
// formula for sizing the history in docs/tuning.md.
func bufferedSeconds(hosts int, byteRate float64) float64 {
	return float64(defaultHistory(hosts)) / (3 * float64(hosts) * byteRate)
}

// defaultHistory returns the bytes of each host's retransmission buffers.
func defaultHistory(hosts int) int { return max(16<<20, 2*core.LeastHistory(hosts)) }
