package fabric

import (
	"cmp"
	"fmt"
	"slices"
)

// best returns the best figure of each host's links, for receiving or for sending, or 0 if it has
// none. The best one counts because a busy host is slow on some links, and a slow port on all.
func (j *judge) best(in bool, of func(Link) float64, better func(a, b float64) float64, tests ...Test) []float64 {
	all := make([]float64, len(j.Hosts))
	for host := range all {
		for other := range all {
			from, to := ends(host, other, in)
			for _, test := range tests {
				if !j.explained[from][to] {
					all[host] = better(all[host], of(j.link(test, from, to)))
				}
			}
		}
	}
	return all
}

// rates returns the highest rate at which each host has received, or sent: by UDP if no test is named.
func (j *judge) rates(in bool, tests ...Test) []float64 {
	if tests == nil {
		tests = []Test{UnicastTrains, UnicastAlone}
	}
	return j.best(in, func(l Link) float64 { return l.Rate }, func(a, b float64) float64 { return max(a, b) }, tests...)
}

// trips returns the shortest round trip of each host.
func (j *judge) trips() []float64 {
	return j.best(false, func(l Link) float64 { return l.TripUS }, lower, UnicastShort, UnicastSingle, Incast, LatencyIdle)
}

// busy returns which hosts had enough other traffic to change their figures.
func (j *judge) busy() (all []bool) {
	usual := median(newJudge(j.Result, nil).rates(true))
	for _, h := range j.Hosts {
		all = append(all, crowds(max(h.Other.In, h.Other.Out), usual))
	}
	return all
}

// median returns the middle of the values that are not 0.
func median(values []float64) float64 {
	some := slices.DeleteFunc(slices.Clone(values), func(v float64) bool { return v == 0 })
	if len(some) == 0 {
		return 0
	}
	slices.Sort(some)
	return some[len(some)/2]
}

// threshold returns the rate below which a host is slow. It is lower if the rates of the faster half
// differ much, but half of the usual rate is always slow.
func (j *judge) threshold(rates []float64) float64 {
	usual, slow := median(rates), j.limits.Slow/100
	var above []float64
	for _, rate := range rates {
		above = append(above, max(0, rate-usual))
	}
	const deviations = 4
	limit := max(min(slow*usual, usual-deviations*median(above)), min(slow, 0.5)*usual)
	if wanted := slow * j.limits.Wanted; usual >= wanted { // otherwise all are slow: see allSlow
		limit = max(limit, wanted)
	}
	return limit
}

// laggard is a host that receives or sends more slowly than the others.
type laggard struct {
	host        int
	in          bool
	rate, usual float64
	partners    []int // indices of the hosts that are fast enough to test the slow host, the fastest first
	proven      bool  // whether tests with faster hosts showed that the network limits the slow host, not a CPU or other traffic
}

func laggards(r *Result, limits *Limits) []laggard { return newJudge(r, limits).laggards() }

func (j *judge) laggards() (all []laggard) {
	for _, in := range []bool{true, false} {
		rates, opposite := j.rates(in), j.rates(!in)
		limit := j.threshold(rates)
		// A fault of a link can only lower its rate, so a host is as fast as its best link, even if that is faulty.
		for host, rate := range newJudge(j.Result, nil).rates(in) {
			if rates[host] == 0 || rate >= limit {
				continue
			}
			l, proofs, tries := laggard{host: host, in: in, rate: rate, usual: median(rates)}, 0, 0
			for other := range rates {
				from, to := ends(host, other, in)
				if opposite[other] < limit || j.explained[from][to] || j.link(UnicastTrains, from, to).Received == 0 {
					continue
				}
				l.partners = append(l.partners, other)
				alone := j.link(UnicastAlone, from, to)
				if tries += min(alone.Sent, 1); alone.Ceiling > 0 && alone.Ceiling < limit {
					proofs++
				}
			}
			slices.SortFunc(l.partners, func(a, b int) int { return cmp.Compare(opposite[b], opposite[a]) })
			l.proven = proofs >= max(1, min(2, len(l.partners))) && 2*proofs >= tries
			all = append(all, l)
		}
	}
	return all
}

func verb(in bool) string {
	if in {
		return "receives"
	}
	return "sends"
}

// slow looks for ports that are slower than the others, or than is wanted.
func (j *judge) slow() {
	j.allSlow()
	all, busy := j.laggards(), j.busy()
	for host, h := range j.Hosts {
		var proven, other []laggard
		for _, l := range all {
			if l.host == host && l.proven {
				proven = append(proven, l)
			} else if l.host == host {
				other = append(other, l)
			}
		}
		text := func(some []laggard) string {
			does := verb(some[0].in) + " at most " + bits(some[0].rate)
			if len(some) > 1 {
				does += " and " + verb(some[1].in) + " at most " + bits(some[1].rate)
			}
			return fmt.Sprintf("%s %s, others %s", h.Name, does, bits(some[0].usual))
		}
		switch {
		case proven != nil:
			j.add("slow", []int{host}, text(proven), "look at the speed and the rate limits of its port, and at the PCIe slot of its card")
			j.explain(touches(host))
		case other == nil || busy[host]:
		case other[0].partners == nil:
			j.note("slow", []int{host}, "%s: no faster host can tell whether its port is the limit", text(other))
		default:
			j.note("cpu", []int{host}, "%s: a CPU seems to be the limit, not its port", text(other))
		}
	}
}

// allSlow looks whether the usual rate is less than is wanted.
func (j *judge) allSlow() {
	usual, limit := median(j.rates(true)), j.limits.Wanted*j.limits.Slow/100
	if usual == 0 || usual >= limit || slices.ContainsFunc(j.findings, func(f Finding) bool { return f.Topic == "link" && len(f.Hosts) == 0 }) {
		return
	}
	var held trial
	for _, links := range j.Tests[UnicastAlone] {
		for _, l := range links {
			if l.Ceiling > 0 && l.Ceiling < limit {
				held.wrong++
			}
			held.add(min(l.Sent, 1), 0)
		}
	}
	text := fmt.Sprintf("most hosts reach at most %s, and %s are wanted", bits(usual), bits(j.limits.Wanted))
	if held.share() >= 0.5 {
		j.add("slow", nil, text, "look at the speed and the rate limits of the ports, and at the PCIe slots of the cards")
	} else {
		j.note("cpu", nil, "%s: CPUs or other traffic seem to be the limit, so the ports were not tested at that speed; more --flows may help", text)
	}
}

// far looks for hosts whose shortest round trip is much longer than that of others.
func (j *judge) far() {
	const least = 200 // µs by which a host's round trip must exceed the median to be reported; less can be the host's own work
	trips, busy := j.trips(), j.busy()
	usual := median(trips)
	for host, trip := range trips {
		if trip > usual*j.limits.Trip/100 && trip > usual+least && !busy[host] { // other traffic keeps queues full
			j.add("trip", []int{host}, fmt.Sprintf("%s is %.0f µs away from all others, and they %.0f µs from each other", j.Hosts[host].Name, trip, usual),
				"look at the way to it, and at the interrupt moderation and power saving of the host")
			j.explain(touches(host))
		}
	}
}
