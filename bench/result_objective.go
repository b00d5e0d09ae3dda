package bench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Objective has upper bounds for percentiles of the latency; 0 is no bound. They apply to each host and to each size of
// a mix, in all rounds of a run together. In a sweep, P99 is the bound for the knee, and some rate up to that must meet it.
type Objective struct {
	P50  time.Duration `json:"p50_ns,omitempty"`
	P99  time.Duration `json:"p99_ns,omitempty"`
	P999 time.Duration `json:"p999_ns,omitempty"`
}

// bound is one part of an Objective.
type bound struct {
	percentile float64
	us         float64
}

func (b bound) name() string { return fmt.Sprintf("p%g", b.percentile) }

func (o Objective) bounds() []bound {
	us := func(d time.Duration) float64 { return float64(d) / 1e3 }
	all := []bound{{percentile: 50, us: us(o.P50)}, {percentile: 99, us: us(o.P99)}, {percentile: 99.9, us: us(o.P999)}}
	return filter(all, func(b bound) bool { return b.us != 0 })
}

func (r Result) hasObjective() bool { return r.Objective != Objective{} }

// checkObjective returns an error if the runs of a plan cannot be judged by its objective.
func (p *Plan) checkObjective() error {
	paced := filter(p.Runs, func(s Scenario) bool { return s.Rate+s.Load > 0 })
	for _, b := range p.objective.bounds() {
		switch {
		case len(paced) == 0:
			return fmt.Errorf("%s without --rate or --suite load: a flood fills the queues, whatever the network", b.name())
		case b.percentile != 99 && slices.ContainsFunc(paced, func(s Scenario) bool { return p.boundOf(&s) > 0 }):
			return fmt.Errorf("%s with several rates: their knee is found by --p99; give one --rate", b.name())
		}
	}
	return nil
}

// checkLeftOut returns an error if a run of Stampede that the user has named is not among the possible ones, because
// a PASS would seem to include it.
func (p *Plan) checkLeftOut(possible []Scenario) error {
	named := func(s Scenario) bool { return s.Suite == "" && !s.engine().peer && !s.engine().baseline }
	if p.objective != (Objective{}) && len(filter(possible, named)) < len(filter(p.Runs, named)) {
		return errors.New("the objective cannot be judged, because runs are left out: see above")
	}
	return nil
}

// judgement is the verdict on an objective.
type judgement struct {
	lines  []string // the first begins with PASS or FAIL; nil if there is no objective
	failed bool
}

func (j judgement) err() error {
	if j.failed {
		return errors.New("the verdict is FAIL")
	}
	return nil
}

// judge decides whether the results have met their objective. Other systems and plain sockets count only if Stampede
// was not measured.
func judge(results []Result) judgement {
	judged := filter(results, Result.hasObjective)
	if own := filter(judged, func(r Result) bool { return !r.Peer() && !r.engine().baseline }); len(own) > 0 {
		judged = own
	}
	if len(judged) == 0 {
		return judgement{}
	}
	var met, missed []string
	add := func(run string, rounds []*Result, finding string, ok bool) {
		// A sync in memory says nothing about the disk that the service will wait for.
		if i := slices.IndexFunc(rounds, func(r *Result) bool { return r.memoryNote() != "" }); i >= 0 {
			finding = rounds[i].memoryNote() + ". In memory, " + finding
			ok = false
		}
		line := fmt.Sprintf("%s: %s.", run, finding)
		if ok {
			met = append(met, line)
		} else {
			missed = append(missed, line)
		}
	}
	single := filter(pointers(judged), func(r *Result) bool { return r.P99BoundUS == 0 })
	for _, rounds := range groupBy(single, (*Result).subject) {
		finding, ok := judgeRounds(rounds)
		add(rounds[0].describeLoad(), rounds, finding, ok)
	}
	for _, s := range sweeps(judged) {
		finding, ok := s.judge()
		add(s[0].seriesLabel(), s, finding, ok)
	}
	if missed == nil && hasWrongRun(results) { // It is a flood, or another rate of a sweep.
		missed = append(missed, "Not all runs of Stampede were right.")
	}
	if loss := findLoss(results); loss.isSevere() {
		missed = slices.Insert(missed, 0, loss.sentence())
	}
	if why := results[0].unfinished; why != "" {
		missed = append(missed, "Bench has stopped "+why+".")
	}
	j := judgement{lines: append(missed, met...), failed: missed != nil}
	if j.failed {
		j.lines[0] = "FAIL: " + j.lines[0]
	} else {
		j.lines[0] = "PASS: " + j.lines[0]
	}
	return j
}

// describeLoad names a run with the rate of all its senders together, and with that of --rate.
func (r *Result) describeLoad() string {
	unit, perSecond := r.unit()
	if r.OfferedPerS == 0 { // The run has failed.
		return r.title()
	}
	load := fmt.Sprintf("%s %s/s", grouped(perSecond), unit)
	if perSecond != r.Rate {
		load += fmt.Sprintf(" (%s from each sender)", grouped(r.Rate))
	}
	return load + ", " + r.seriesLabel()
}

// judgeRounds judges all rounds of a run.
func judgeRounds(rounds []*Result) (finding string, ok bool) {
	if wrong := filter(rounds, func(r *Result) bool { return r.Wrong() != nil }); len(wrong) > 0 {
		return fmt.Sprintf("%d of %d rounds failed or were wrong", len(wrong), len(rounds)), false
	}
	if behind := filter(rounds, func(r *Result) bool { return r.RateNotReached }); len(behind) > 0 {
		slowest := slices.MinFunc(behind, func(a, b *Result) int { return cmp.Compare(a.DeliveredPerS, b.DeliveredPerS) })
		finding = fmt.Sprintf("%s, in %d of %d rounds%s", slowest.rateNote(), len(behind), len(rounds), slowest.limitNote())
		median := bound{percentile: 50} // A queue that grows delays most messages.
		return finding + blame(behind, tails(behind), median), false
	}
	all := tails(rounds)
	if !slices.ContainsFunc(all, func(t tail) bool { return !t.applied }) {
		return "no message was timed", false
	}
	var met, missed []string
	culprit := ""
	for _, b := range rounds[0].Objective.bounds() {
		if finding, ok := b.judge(all, rounds); ok {
			met = append(met, finding)
		} else {
			missed = append(missed, finding)
			culprit = cmp.Or(culprit, blame(rounds, all, b))
		}
	}
	return strings.Join(append(missed, met...), "; ") + culprit, missed == nil
}

// places says at which hosts and for which sizes b is exceeded, or returns "". The tails are sorted, the longest first.
func (b bound) places(all []tail, uncertainty float64) string {
	var atHosts, forSizes, places []string
	for _, t := range filter(all, func(t tail) bool { return t.exceeds(b, uncertainty) }) {
		if text := fmt.Sprintf("%s (%s)", t.name, span(t.at(b.percentile))); t.isHost() {
			atHosts = append(atHosts, text)
		} else {
			forSizes = append(forSizes, text)
		}
	}
	switch hosts := hostsOf(all); {
	case len(hosts) > 1 && len(atHosts) == len(hosts):
		places = append(places, fmt.Sprintf("at every host (%s to %s)", span(hosts[len(hosts)-1].at(b.percentile)), span(hosts[0].at(b.percentile))))
	case atHosts != nil:
		places = append(places, "at "+firstFew(atHosts))
	}
	if forSizes != nil {
		places = append(places, "for "+firstFew(forSizes))
	}
	return strings.Join(places, ", and ")
}

// judge compares the tails of a run with b. A bound that the measurement cannot confirm is not met.
func (b bound) judge(all []tail, rounds []*Result) (finding string, ok bool) {
	at := func(t tail) float64 { return t.at(b.percentile) }
	all = slices.SortedStableFunc(slices.Values(all), func(x, y tail) int { return cmp.Compare(at(y), at(x)) })
	uncertainty := clockUncertainty(rounds)
	places := b.places(all, uncertainty)
	all = filter(all, func(t tail) bool { return !t.applied })
	worst, fewest := all[0], slices.MinFunc(all, func(x, y tail) int { return cmp.Compare(x.messages, y.messages) })
	switch {
	case places != "":
		return fmt.Sprintf("the %s exceeds %s %s", b.name(), span(b.us), places), false
	case at(fewest) == 0:
		return fmt.Sprintf("%s has only %d timed messages, too few for a %s: raise --duration or --repeat", fewest.name, fewest.messages, b.name()), false
	case rounds[0].timesOthers() && at(worst)+uncertainty > b.us:
		return fmt.Sprintf("the %s of %s may exceed %s, because the clocks are uncertain by %s: start bench nearer to the machines",
			b.name(), span(at(worst)), span(b.us), span(uncertainty)), false
	}
	return fmt.Sprintf("the %s is at most %s, within %s", b.name(), span(at(worst)), span(b.us)), true
}

// judge finds the highest rate up to the knee that would also pass alone. The knee is not enough, because its p99 is that
// of all hosts and sizes together.
func (s sweep) judge() (finding string, ok bool) {
	limit := span(s[0].P99BoundUS)
	knee := lowerMedian(s.kneeLoads())
	rates := groupBy(s, func(r *Result) float64 { return r.Rate })
	slices.SortFunc(rates, func(a, b []*Result) int { return cmp.Compare(b[0].Rate, a[0].Rate) })
	var why string
	for _, rounds := range rates {
		why, ok = judgeRounds(rounds)
		if unit, load := rounds[0].unit(); ok && load <= knee {
			return fmt.Sprintf("the p99 is below %s at %s %s/s", limit, grouped(load), unit), true
		}
	}
	finding = "no rate keeps the p99 below " + limit
	if !ok {
		finding += ". At the lowest, " + why
	}
	return finding, false
}
