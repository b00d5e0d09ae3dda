// Package rtt estimates the round-trip times from one member of a configuration to the others.
//
// A sample is the time from an Ack until a member's Ack echoes it, less the time for which that member held it. Programs
// take these times, so a sample includes the distance, the queues in both directions, whoever has filled them, and
// the wait for a CPU at both ends. The estimates differ in how much of that they keep:
//
//	estimate      is the                           includes queues and CPU waits    suits
//	Mean          moving average of all members    yes                              timers that wait for any member
//	Smoothed      moving average of one member     yes                              timers that wait for that member
//	Latest        last sample                      yes                              the present queue, less RecentMin
//	Median        median of seven samples          if most samples have them        rating a sequencer
//	RecentMin     minimum of about a second        if they last that long           telling distance from load
//	ConfirmedMin  RecentMin, unless inherited      the same                         sizing a window
//
// None includes the time for which a member delays its Ack, so credit takes longer to return than any of them.
//
// Two users measure something else, and keep it themselves. The congestion controller (flow/path.go) times probes between
// kernels, without CPU waits, and has minima of all time and since it last drained its queue. The schedule of requests
// (order/schedule.go) times retransmissions, which also wait for their sender's budget.
//
// Times are in ns. Members are named by their index in the configuration.
package rtt

import (
	"cmp"
	"math"
	"slices"
)

// Unknown is the RecentMin of a member without a sample.
const Unknown = math.MaxInt64

// Stats holds the estimates of one member in one configuration. It reads no clock.
type Stats struct {
	mean    average
	members []member
	rare    bool
}

type member struct {
	smoothed average
	latest   [7]int32 // the last samples, newest first
	sampled  bool     // whether the member has a sample from this configuration

	// The recent minimum is that of two consecutive intervals.
	samples           uint8 // number of samples in the present interval, up to minSamples
	present, previous int64 // shortest sample of each interval; 0 = none
	until             int64 // time at which the present interval ends, if it has enough samples
}

// New returns the Stats for so many members, whose Mean begins at initial. rare says that each member gives a sample only
// now and then, as in a large group.
func New(members int, initial int64, rare bool) *Stats {
	return &Stats{mean: average(initial), members: make([]member, members), rare: rare}
}

// Inherit lets member i begin with the RecentMin that it had as member k of the last configuration.
func (s *Stats) Inherit(i int, last *Stats, k int) {
	m := &last.members[k]
	s.members[i] = member{samples: m.samples, present: m.present, previous: m.previous, until: m.until}
}

// Add takes a sample of the round trip to member i. It may have any value, because the member supplies part of it.
func (s *Stats) Add(now int64, i int, trip int64) {
	s.mean.add(trip)
	m := &s.members[i]
	if s.rare && 0 <= trip && trip < int64(m.smoothed) {
		m.smoothed = 0 // Otherwise a sample from a busy moment would count for minutes.
	}
	m.smoothed.add(trip)
	m.updateMin(now, trip)
	copy(m.latest[1:], m.latest[:])
	m.latest[0] = int32(min(max(trip, 0), math.MaxInt32))
	m.sampled = true
}

// Mean returns the moving average of the samples of all members.
func (s *Stats) Mean() int64 { return int64(s.mean) }

// Smoothed returns the moving average of the samples of member i, or 0 if there are none.
func (s *Stats) Smoothed(i int) int64 { return int64(s.members[i].smoothed) }

// Latest returns the last sample of member i, or 0 if there is none.
func (s *Stats) Latest(i int) int64 { return int64(s.members[i].latest[0]) }

// Median returns the median of the last seven samples of member i. Missing samples count as 0.
func (s *Stats) Median(i int) int64 {
	sorted := s.members[i].latest
	slices.Sort(sorted[:])
	return int64(sorted[len(sorted)/2])
}

// RecentMin returns the shortest sample of member i in about the last second, or Unknown. Where samples are rare,
// it covers more time.
func (s *Stats) RecentMin(i int) int64 {
	m := &s.members[i]
	return min(cmp.Or(m.present, Unknown), cmp.Or(m.previous, Unknown))
}

// ConfirmedMin is like RecentMin, but returns 0 until member i has been measured in this configuration.
func (s *Stats) ConfirmedMin(i int) int64 {
	if trip := s.RecentMin(i); trip != Unknown && s.members[i].sampled {
		return trip
	}
	return 0
}

// Farthest returns the greatest ConfirmedMin of all members.
func (s *Stats) Farthest() (trip int64) {
	for i := range s.members {
		trip = max(trip, s.ConfirmedMin(i))
	}
	return trip
}

// CommonQueue returns the least by which Latest exceeds ConfirmedMin among the measured members, or 0 if there are none.
// A delay that all paths share probably arises at this host or on its link.
func (s *Stats) CommonQueue() int64 {
	least := int64(Unknown)
	for i := range s.members {
		if trip := s.ConfirmedMin(i); trip != 0 {
			least = min(least, s.Latest(i)-trip)
		}
	}
	if least == Unknown {
		return 0
	}
	return max(least, 0)
}

// average is a moving average in which a new sample has a weight of an eighth (RFC 6298); 0 = no sample.
type average int64

func (a *average) add(trip int64) {
	const shortest, longest = 20_000, 1_000_000_000
	if trip < 0 {
		return
	}
	sample := average(min(max(trip, shortest), longest))
	if *a == 0 {
		*a = sample
	}
	*a += (sample - *a) / 8
}

func (m *member) updateMin(now, trip int64) {
	const interval, minSamples = 500_000_000, 5
	switch {
	case trip <= 0:
	case m.present == 0 || now >= m.until && m.samples == minSamples:
		m.previous = m.present
		m.present = trip
		m.until = now + interval
		m.samples = 1
	default:
		m.present = min(m.present, trip)
		m.samples = min(m.samples+1, minSamples)
	}
}
