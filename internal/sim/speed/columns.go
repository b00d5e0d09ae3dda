package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"stampede/internal/sim"
)

// A column is one quantity of sim.Speed.
type column struct {
	name  string
	sign  float64 // 1 if more is worse, -1 if less is
	floor float64 // largest difference that never counts
	value func(*sim.Speed) float64
}

var columns = []column{
	{"Mbit/s", -1, 0.01, func(s *sim.Speed) float64 { return s.Goodput }},
	{"p50-ms", 1, 0.2, func(s *sim.Speed) float64 { return ms(s.P50) }},
	{"p99-ms", 1, 1, func(s *sim.Speed) float64 { return ms(s.P99) }},
	{"gap-ms", 1, 2, func(s *sim.Speed) float64 { return ms(s.Gap) }},
	{"packets", 1, 0, func(s *sim.Speed) float64 { return s.Packets }},
	{"changes", 1, 0.5, func(s *sim.Speed) float64 { return float64(s.Changes) }},
	{"hand-offs", 1, 1, func(s *sim.Speed) float64 { return float64(s.HandOffs) }},
	{"lag-ms", 1, 2, func(s *sim.Speed) float64 { return ms(s.Lag) }},
	{"foreign", -1, 0.02, func(s *sim.Speed) float64 { return s.Foreign }},
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }

// A cell summarizes one column of a row over its seeds.
type cell struct{ median, worst float64 }

func (c cell) String() string { return round(c.median) + "/" + round(c.worst) }

// round returns three significant digits, without an exponent.
func round(x float64) string {
	x, _ = strconv.ParseFloat(fmt.Sprintf("%.3g", x), 64)
	return strconv.FormatFloat(x, 'f', -1, 64)
}

// sorted returns the values of some runs, the best first.
func (c column) sorted(runs []sim.Speed) []float64 {
	values := make([]float64, len(runs))
	for i := range runs {
		values[i] = c.value(&runs[i])
	}
	slices.Sort(values)
	if c.sign < 0 {
		slices.Reverse(values)
	}
	return values
}

func (c column) summarize(runs []sim.Speed) cell {
	values := c.sorted(runs)
	return cell{values[len(values)/2], values[len(values)-1]}
}

// exceeds reports whether a value is worse than the worst of a cell by so many tolerances. The tolerance is the
// column's floor, a tenth of the median, or half of the spread, whichever is most.
func (c column) exceeds(value float64, of cell, tolerances float64) bool {
	tolerance := max(c.floor, of.median/10, math.Abs(of.worst-of.median)/2)
	return c.sign*(value-of.worst) > tolerances*tolerance
}

// isWorse reports whether half of the runs are clearly worse than any that was recorded, or a third are far worse.
func (c column) isWorse(runs []sim.Speed, recorded cell) bool {
	values := c.sorted(runs)
	return c.exceeds(values[len(values)/2], recorded, 1) || c.exceeds(values[len(values)*2/3], recorded, 3)
}

// isBetter reports whether half of the recorded runs were clearly worse than any of these.
func (c column) isBetter(runs []sim.Speed, recorded cell) bool {
	return c.exceeds(recorded.median, c.summarize(runs), 1)
}

// compare describes the cells of a row that have clearly changed.
func compare(runs []sim.Speed, recorded []cell) (changes []string, worse bool) {
	for i, c := range columns {
		change := fmt.Sprintf("%-9s %v, was %v", c.name, c.summarize(runs), recorded[i])
		switch {
		case c.isWorse(runs, recorded[i]):
			changes = append(changes, "WORSE  "+change)
			worse = true
		case c.isBetter(runs, recorded[i]):
			changes = append(changes, "better "+change)
		}
	}
	return changes, worse
}
