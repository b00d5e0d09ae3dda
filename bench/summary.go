package bench

import (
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
	var right [][]*Result
	for i := range results {
		r := &results[i]
		n := slices.Index(subjects, r.subject())
		if n < 0 {
			n = len(rows)
			subjects, right, rows = append(subjects, r.subject()), append(right, nil), append(rows, row{Result: r})
		}
		if rows[n].runs++; r.Wrong() == nil {
			right[n] = append(right[n], r)
		}
	}
	for n := range rows {
		if len(right[n]) == 0 {
			continue
		}
		w, r := &rows[n], *right[n][0]
		w.Result, w.right = &r, len(right[n])
		median := func(of func(*Result) float64) (min, middle, max float64) { return spread(right[n], of) }
		w.min, r.DeliveredPerS, w.max = median(func(r *Result) float64 { return r.DeliveredPerS })
		_, r.MBPerS, _ = median(func(r *Result) float64 { return r.MBPerS })
		_, r.GapMS, w.maxGap = median(func(r *Result) float64 { return r.GapMS })
		_, r.JoinS, _ = median(func(r *Result) float64 { return r.JoinS })
		_, middle, _ := median(func(r *Result) float64 {
			if r.LatencyUS == nil {
				return math.NaN()
			}
			return r.LatencyUS.P50
		})
		r.LatencyUS, r.Ratios = &Latency{P50: middle}, map[string]float64{}
		for _, relation := range relations {
			_, r.Ratios[relation.name], _ = median(func(r *Result) float64 {
				if v, ok := r.Ratios[relation.name]; ok {
					return v
				}
				return math.NaN()
			})
		}
	}
	return rows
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
