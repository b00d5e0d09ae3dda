package situation

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"stampede/internal/sim"
)

// A Column is one quantity that a run of a situation yields.
type Column struct {
	Name string
	Sign float64 // 1 if more is worse, -1 if less is

	// Floor is the largest difference that the table in internal/sim/speed always ignores.
	Floor float64

	// The search counts a difference that exceeds both Factor and Margin. These are wider than the table's limits, because
	// the search compares thousands of cells, most of them with one seed.
	Factor, Margin float64

	// Limit is the factor from which a difference fails the search, or 0 if none does. See also [Situation.Limit].
	Limit float64

	value func(run) float64
}

// A run is what one world of a situation has measured.
type run struct {
	*Situation
	sim.Speed
}

const lagColumn = "lag-ms"

// Columns are the quantities that are compared. The column of-link is the [Situation.Utilization] of a healthy flood,
// and 0 in other situations. sim.Speed explains the rest.
var Columns = []Column{
	{Name: "Mbit/s", Sign: -1, Floor: 0.01, Factor: 1.15, Margin: 0.01, Limit: 2, value: func(r run) float64 { return r.Goodput }},
	{Name: "of-link", Sign: -1, Floor: 0.001, Factor: 1.15, Limit: 1.25, value: healthyUtilization},
	{Name: "p50-ms", Sign: 1, Floor: 0.01, Factor: 1.6, Margin: 0.05, Limit: 2, value: func(r run) float64 { return inMillis(r.P50) }},
	{Name: "own-ms", Sign: 1, Floor: 0.02, Factor: 1.8, Margin: 0.2, Limit: 2, value: func(r run) float64 { return inMillis(r.Own) }},
	{Name: "p99-ms", Sign: 1, Floor: 0.03, Factor: 1.8, Margin: 0.2, Limit: 2, value: func(r run) float64 { return inMillis(r.P99) }},
	{Name: "gap-ms", Sign: 1, Floor: 0.3, Factor: 2, Margin: 1, Limit: 2, value: func(r run) float64 { return inMillis(r.Gap) }},
	{Name: "packets", Sign: 1, Factor: 1.25, Limit: 2, value: func(r run) float64 { return r.Packets }},
	{Name: "changes", Sign: 1, Floor: 0.5, Factor: 1.4, Margin: 0.9, value: func(r run) float64 { return float64(r.Changes) }},
	{Name: "hand-offs", Sign: 1, Floor: 1, Factor: 2, Margin: 4, value: func(r run) float64 { return float64(r.HandOffs) }},
	{Name: lagColumn, Sign: 1, Floor: 0.3, Factor: 2, Margin: 20, value: func(r run) float64 { return inMillis(r.Lag) }},
	{Name: "foreign", Sign: -1, Floor: 0.02, Factor: 1.25, Margin: 0.05, value: func(r run) float64 { return r.Foreign }},
}

func healthyUtilization(r run) float64 {
	if !r.IsHealthyFlood() {
		return 0
	}
	return r.Utilization(r.Goodput)
}

// Limit returns the Limit of a column in this situation. The lag of a faulty host has none, but that of a returning
// replica does, because it is the time that the replica needs to catch up.
func (s *Situation) Limit(c Column) float64 {
	if c.Name == lagColumn && s.sum.returns {
		return 2
	}
	return c.Limit
}

func inMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

// Sorted returns the values of some runs of a situation, the best first.
func (c Column) Sorted(s *Situation, runs []sim.Speed) []float64 {
	values := make([]float64, len(runs))
	for i := range runs {
		values[i] = c.value(run{s, runs[i]})
	}
	slices.Sort(values)
	if c.Sign < 0 {
		slices.Reverse(values)
	}
	return values
}

// Format returns a number with so many significant digits, and without an exponent.
func Format(x float64, digits int) string {
	x, _ = strconv.ParseFloat(fmt.Sprintf("%.*g", digits, x), 64)
	return strconv.FormatFloat(x, 'f', -1, 64)
}
