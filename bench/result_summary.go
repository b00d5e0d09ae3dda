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
	return s
}

// summarize returns a row of medians for all repetitions of each run.
func summarize(results []Result) (rows []row) {
	var subjects []Scenario
	for i := range results {
		r := &results[i]
		n := slices.Index(subjects, r.subject())
		if n < 0 {
			n = len(rows)
			subjects, rows = append(subjects, r.subject()), append(rows, row{})
		}
		rows[n].repetitions = append(rows[n].repetitions, r)
	}
	for n := range rows {
		rows[n].takeMedians()
	}
	return rows
}

// takeMedians fills a row from its repetitions.
func (w *row) takeMedians() {
	right := slices.DeleteFunc(slices.Clone(w.repetitions), func(r *Result) bool { return r.Wrong() != nil })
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
	r.IdleCPUPercent = median(func(r *Result) float64 { return r.IdleCPUPercent })
	r.IdleDatagramsPerS = median(func(r *Result) float64 { return r.IdleDatagramsPerS })
	r.LatencyUS = &Latency{
		P50: median(func(r *Result) float64 { return cmp.Or(r.LatencyUS, &Latency{}).P50 }),
		P99: median(func(r *Result) float64 { return cmp.Or(r.LatencyUS, &Latency{}).P99 }),
	}
	r.Ratios = map[string]float64{}
	for _, relation := range relations {
		r.Ratios[relation.name] = median(func(r *Result) float64 { return r.Ratios[relation.name] })
	}
}

// spread returns the smallest, middle and largest of a figure. NaN is ignored.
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
	return all[0], (all[(n-1)/2] + all[n/2]) / 2, all[n-1]
}
