package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"stampede/bench/internal/worker"
)

// This file finds the hosts that have made a run miss its objective. One slow host often delays all others, so it is not
// enough to list those that exceed a bound.

// blame returns a clause that names the hosts that stand out in the rounds that have missed b. It returns "" if all hosts
// are alike, or if the bound alone singles out the same ones. For a rate that was not reached, b has only a percentile.
func blame(rounds []*Result, all []tail, b bound) string {
	hosts, uncertainty := hostsOf(all), clockUncertainty(rounds)
	exceeding := filter(hosts, func(t tail) bool { return t.exceeds(b, uncertainty) })
	if len(exceeding) == 0 {
		return ""
	}
	worst := 0.
	for _, t := range exceeding {
		worst = max(worst, t.at(b.percentile))
	}
	if text := blamePauses(rounds, worst); text != "" {
		return text
	}
	for _, percentile := range []float64{b.percentile, 50} {
		slow, rest := outliers(hosts, func(t tail) float64 { return t.at(percentile) }, uncertainty)
		if len(slow) == 0 || !slow[0].exceeds(b, uncertainty) {
			continue
		}
		if b.us > 0 && len(slow) >= len(exceeding) {
			return ""
		}
		var names []string
		for _, t := range slow {
			names = append(names, fmt.Sprintf("%s (%s)", t.name, span(t.at(percentile))))
		}
		return fmt.Sprintf("; the p%g stands out at %s, against at most %s elsewhere: look at the port, the disk and the load there",
			percentile, firstFew(names), span(rest))
	}
	// Once congestion control has slowed the senders down, messages wait before they are sent, and so alike for all hosts.
	return cmp.Or(blameMisses(rounds), blameQueue(rounds))
}

// blameMisses names a host that misses far more datagrams than the others, or returns "". Unlike findLoss, it accepts
// the small share that is left when the senders have slowed down.
func blameMisses(rounds []*Result) string {
	hosts := filter(datagramsOfHosts(rounds), func(h HostResult) bool { return h.Datagrams.Received > 0 })
	if len(hosts) < 3 { // Between two hosts, the fault may as well be the sender's.
		return ""
	}
	lossy, _ := outliers(hosts, func(h HostResult) float64 { return float64(h.Datagrams.Missed) }, minLost)
	if len(lossy) != 1 || lossy[0].Datagrams.missedShare() < noticeableLoss {
		return ""
	}
	return fmt.Sprintf("; %s misses %s of the datagrams, far more than the other hosts: look at its port",
		lossy[0].label(), percent(lossy[0].Datagrams.missedShare()))
}

// shortestRoundTrip returns HostResult.CongestedRoundTripUS. A host with a queue at its port measures long round trips to
// all others, so only the shortest says something about the host at the far end.
func shortestRoundTrip(hosts [][]*worker.Outcome, to int) (us float64) {
	for _, w := range slices.Concat(hosts...) {
		if own := float64(w.RoundTrips[to]) / 1e3; own > 0 && (us == 0 || own < us) {
			us = own
		}
	}
	return us
}

// blameQueue names a host whose round trips are far longer than those of the others under congestion, or returns "".
func blameQueue(rounds []*Result) string {
	roundTrip := func(h HostResult) float64 {
		_, middle, _ := spread(rounds, func(r *Result) float64 { return cmp.Or(r.host(h.Host).CongestedRoundTripUS, math.NaN()) })
		return middle
	}
	hosts := filter(rounds[0].PerHost, func(h HostResult) bool { return roundTrip(h) > 0 })
	if len(hosts) < 3 { // Two hosts share their only path.
		return ""
	}
	slow, rest := outliers(hosts, roundTrip, 0)
	if len(slow) != 1 {
		return ""
	}
	return fmt.Sprintf("; the network limits the senders, and a round trip to %s takes %s, against at most %s elsewhere: look at its port and its load",
		slow[0].label(), span(roundTrip(slow[0])), span(rest))
}

// blamePauses names a host that alone has paused for long enough to explain a latency in µs, or returns "".
func blamePauses(rounds []*Result, latency float64) string {
	hosts := slices.Clone(rounds[0].PerHost)
	for i := range hosts {
		for _, r := range rounds[1:] {
			h := r.host(hosts[i].Host)
			hosts[i].LongestPauseMS = max(hosts[i].LongestPauseMS, h.LongestPauseMS)
			hosts[i].PausedMS += h.PausedMS
		}
	}
	longest, _ := outliers(hosts, func(h HostResult) float64 { return h.LongestPauseMS }, 0)
	most, _ := outliers(hosts, func(h HostResult) float64 { return h.PausedMS }, 0)
	for _, h := range slices.Concat(longest, most) {
		// A pause is measured too short by the rest of the sleep in which it began, so half of the latency is enough.
		isStarved := h.PausedMS/1e3 >= starvedPercent/100.*h.DurationS*float64(len(rounds))
		if h.LongestPauseMS*1e3 >= latency/2 || isStarved {
			h.Name = rounds[0].nameOf(h)
			return "; " + h.pauseNote()
		}
	}
	return ""
}

// outlierFactor is how many times the usual figure a host must have to stand out. The sequencer of a sound cluster can be
// twice as fast as the other hosts, because its own messages do not wait for the network.
const outlierFactor = 3

// outliers returns the elements whose figure is far above the median even if it is too high by uncertainty, the highest
// first. rest is the highest figure of the others.
func outliers[T any](all []T, figure func(T) float64, uncertainty float64) (high []T, rest float64) {
	var figures []float64
	for _, v := range all {
		figures = append(figures, figure(v))
	}
	limit := outlierFactor*lowerMedian(figures) + uncertainty
	for i, v := range all {
		if figures[i] > limit {
			high = append(high, v)
		} else {
			rest = max(rest, figures[i])
		}
	}
	slices.SortStableFunc(high, func(a, b T) int { return cmp.Compare(figure(b), figure(a)) })
	return high, rest
}
