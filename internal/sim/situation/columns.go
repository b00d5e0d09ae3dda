package situation

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"stampede/internal/sim"
)

// A Column is one quantity of sim.Speed.
type Column struct {
	Name string
	Sign float64 // 1 if more is worse, -1 if less is

	// Floor is the largest difference that the table in internal/sim/speed always ignores.
	Floor float64

	// The search counts a difference that exceeds both Factor and Margin. These are wider than the table's limits, because
	// the search compares thousands of cells, most of them with one seed.
	Factor, Margin float64

	// Decisive is set if the search fails when the quantity is twice as bad.
	Decisive bool

	value func(*sim.Speed) float64
}

// Columns are the quantities that are compared.
var Columns = []Column{
	{"Mbit/s", -1, 0.01, 1.15, 0.01, true, func(s *sim.Speed) float64 { return s.Goodput }},
	{"p50-ms", 1, 0.01, 1.6, 0.05, true, func(s *sim.Speed) float64 { return inMillis(s.P50) }},
	{"own-ms", 1, 0.02, 1.8, 0.3, true, func(s *sim.Speed) float64 { return inMillis(s.Own) }},
	{"p99-ms", 1, 0.03, 1.8, 2, true, func(s *sim.Speed) float64 { return inMillis(s.P99) }},
	{"gap-ms", 1, 0.3, 2, 10, true, func(s *sim.Speed) float64 { return inMillis(s.Gap) }},
	{"packets", 1, 0, 1.25, 0, true, func(s *sim.Speed) float64 { return s.Packets }},
	{"changes", 1, 0.5, 1.4, 0.9, false, func(s *sim.Speed) float64 { return float64(s.Changes) }},
	{"hand-offs", 1, 1, 2, 4, false, func(s *sim.Speed) float64 { return float64(s.HandOffs) }},
	{"lag-ms", 1, 0.3, 2.5, 20, false, func(s *sim.Speed) float64 { return inMillis(s.Lag) }},
	{"foreign", -1, 0.02, 1.25, 0.05, false, func(s *sim.Speed) float64 { return s.Foreign }},
}

func inMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

// Sorted returns the values of some runs, the best first.
func (c Column) Sorted(runs []sim.Speed) []float64 {
	values := make([]float64, len(runs))
	for i := range runs {
		values[i] = c.value(&runs[i])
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
