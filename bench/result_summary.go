package bench

import (
	"cmp"
	"math"
	"slices"
)

// subject returns what the repetitions of a run have in common.
func (r *Result) subject() Scenario {
	s := r.asked
	if s.Repetition = 0; s.Load > 0 {
		s.Rate = 0 // each repetition has another
	}
	// Saved results have only the values that were in effect, which can differ between rounds. Names tell the requested ones apart.
	s.GSO, s.GRO, s.Wait, s.Socket = "", "", "", ""
	return s
}

// summarize returns a row of medians for all repetitions of each run.
func summarize(results []Result) (rows []row) {
	for n, repetitions := range groupBy(pointers(results), (*Result).subject) {
		rows = append(rows, row{repetitions: repetitions})
		rows[n].takeMedians()
	}
	// The suite load makes its runs in no useful order.
	groups := groupBy(rows, func(r row) Scenario {
		if r.Suite == loadSuite {
			return r.series()
		}
		return r.subject()
	})
	for _, g := range groups {
		slices.SortFunc(g, func(a, b row) int { return cmp.Compare(a.Rate, b.Rate) })
	}
	return slices.Concat(groups...)
}

// takeMedians fills a row from its repetitions.
func (w *row) takeMedians() {
	right := filter(w.repetitions, func(r *Result) bool { return r.Wrong() == nil })
	r := *append(right, w.repetitions[0])[0]
	w.Result, w.right, w.runs = &r, len(right), len(w.repetitions)
	// median ignores the repetitions that lack the figure.
	median := func(of func(*Result) float64) float64 {
		_, middle, _ := spread(right, func(r *Result) float64 { return cmp.Or(of(r), math.NaN()) })
		return middle
	}
	w.min, r.DeliveredPerS, w.max = spread(right, func(r *Result) float64 { return r.DeliveredPerS })
	_, r.MBPerS, _ = spread(right, func(r *Result) float64 { return r.MBPerS })
	_, r.GapMS, w.maxGap = spread(w.repetitions, func(r *Result) float64 {
		if !r.hasGap() {
			return math.NaN()
		}
		return r.GapMS
	})
	r.JoinS = median(func(r *Result) float64 { return r.JoinS })
	r.CPUNsPerDelivery = median(func(r *Result) float64 { return r.CPUNsPerDelivery })
	r.WireBytesPerMessage = median(func(r *Result) float64 { return r.WireBytesPerMessage })
	r.IdleCPUPercent = median(func(r *Result) float64 { return r.IdleCPUPercent })
	r.IdleDatagramsPerS = median(func(r *Result) float64 { return r.IdleDatagramsPerS })
	latency := func(of func(*Result) *Latency) *Latency {
		return &Latency{
			P50:   median(func(r *Result) float64 { return of(r).p50() }),
			P99:   median(func(r *Result) float64 { return of(r).p99() }),
			P999:  median(func(r *Result) float64 { return of(r).p999() }),
			Max:   median(func(r *Result) float64 { return of(r).longest() }),
			Count: int64(median(func(r *Result) float64 { return float64(of(r).count()) })),
		}
	}
	r.LatencyUS = latency(atSenders)
	r.LatencyOthersUS = latency(atOthers)
	r.LatencyReadsUS = latency(func(r *Result) *Latency { return r.LatencyReadsUS })
	_, _, r.ClockUncertaintyUS = spread(right, func(r *Result) float64 { return r.ClockUncertaintyUS })
	r.OfferedPerS = median(func(r *Result) float64 { return r.OfferedPerS })
	r.RateNotReached = 2*missedRates(right) >= max(1, len(right)) // then a median would come from such a run
	r.Ratios = map[string]float64{}
	for _, relation := range relations {
		r.Ratios[relation.name] = median(func(r *Result) float64 { return r.Ratios[relation.name] })
	}
}

// spread returns the smallest, middle and largest of a figure. NaN is ignored. The middle is the median, or for
// the rounds of a variant the same mean as in its comparison.
func spread(results []*Result, of func(*Result) float64) (min, middle, max float64) {
	var all []float64
	for _, r := range results {
		if v := of(r); !math.IsNaN(v) {
			all = append(all, v)
		}
	}
	n := len(all)
	if n == 0 {
		return 0, 0, 0
	}
	slices.Sort(all)
	if results[0].Variant != "" {
		return all[0], meanOfRounds(all), all[n-1]
	}
	return all[0], (all[(n-1)/2] + all[n/2]) / 2, all[n-1]
}

// meanOfRounds returns the geometric mean. Unlike medians, these means have the same ratio as the rounds.
// If a round has failed, which would dominate the mean, it returns the median.
func meanOfRounds(values []float64) float64 {
	if slices.Min(values) <= 0 || slices.Contains(values, missedRate) {
		return median(values)
	}
	sum := 0.
	for _, v := range values {
		sum += math.Log(v / values[0]) // equal values then give an exact result
	}
	return values[0] * math.Exp(sum/float64(len(values)))
}

// missedRates returns the number of results whose rate was not reached.
func missedRates(results []*Result) int {
	return len(filter(results, func(r *Result) bool { return r.RateNotReached }))
}

// groupBy returns the elements that have the same key, in the order in which the keys first appear.
func groupBy[T any, K comparable](all []T, key func(T) K) (groups [][]T) {
	index := map[K]int{}
	for i := range all {
		k := key(all[i])
		if _, ok := index[k]; !ok {
			index[k], groups = len(groups), append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], all[i])
	}
	return groups
}

// filter returns a copy of all with the elements for which keep returns true.
func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

// distinct returns the keys of the elements, sorted and without duplicates.
func distinct[T any, K cmp.Ordered](all []T, key func(T) K) (keys []K) {
	for _, v := range all {
		keys = append(keys, key(v))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func pointers[T any](all []T) (p []*T) {
	for i := range all {
		p = append(p, &all[i])
	}
	return p
}
