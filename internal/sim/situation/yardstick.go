package situation

import (
	"math"
	"slices"
	"strings"
)

// payloadFraction is the part of a link's rate that a flood can deliver. Each of its messages has 1,350 bytes and takes
// one full Ethernet frame, which occupies the link for 1,538.
const payloadFraction = 1350.0 / 1538

// Utilization returns a goodput in Mbit/s as a fraction of what the links allow, or 0 if no host floods.
// It assumes that all floods have the same rate, and makes no allowance for distance, faults or other traffic.
func (s *Situation) Utilization(goodput float64) float64 {
	flooders := strings.Fields(s.expand(s.sum.flooders))
	if len(flooders) == 0 {
		return 0
	}
	floods := float64(len(flooders))
	copies := 1.0
	if s.sum.unicast {
		copies = float64(s.sum.hosts - 1)
	}
	each := math.Inf(1) // Mbit/s of one flood
	for i, host := range s.hosts() {
		mbit := s.sum.mbit
		if i == s.sum.hosts-1 && s.sum.lastMbit > 0 {
			mbit = s.sum.lastMbit
		}
		carried := floods // copies of a flood in the busier direction of the host's link
		if slices.Contains(flooders, host) {
			carried = max(floods-1, copies)
		}
		each = min(each, mbit/carried)
	}
	return goodput / (floods * each * payloadFraction)
}

// IsHealthyFlood reports whether some host floods and nothing disturbs the cluster, so that it could fill its links.
func (s *Situation) IsHealthyFlood() bool {
	disturbed := s.sum.hiccups || len(s.disturbances()) > 0
	return s.sum.flooders != "" && !disturbed
}
