package main

import (
	"fmt"
	"math"

	"stampede/internal/sim"
	"stampede/internal/sim/situation"
)

// A cell summarizes one column of a row over its seeds.
type cell struct{ median, worst float64 }

func (c cell) String() string {
	return situation.Format(c.median, 3) + "/" + situation.Format(c.worst, 3)
}

func (c cell) spread() float64 { return math.Abs(c.worst - c.median) }

// summarize takes the values of a column, the best first.
func summarize(values []float64) cell { return cell{values[len(values)/2], values[len(values)-1]} }

// medianTolerance returns by how much three quarters of the runs must differ from the cell's median. It grows with the
// spread, but only until the figure is twice as bad. So one bad seed in the record cannot hide a change of the others.
func (c cell) medianTolerance(column situation.Column) float64 {
	twice := c.median
	if column.Sign < 0 {
		twice = c.median / 2
	}
	return max(column.Floor, c.median/20, min(c.spread()/2, twice))
}

// worstTolerance returns by how much a third of the runs must be worse than the worst one of the cell.
func (c cell) worstTolerance(column situation.Column) float64 {
	return 3 * max(column.Floor, c.median/10, c.spread()/2)
}

// compare describes the cells of a row that have clearly changed.
func compare(row *situation.Situation, runs []sim.Speed, recorded []cell) (changes []string, worse bool) {
	for i, c := range situation.Columns {
		values, was := c.Sorted(row, runs), recorded[i]
		n := len(values)
		change := fmt.Sprintf("%-9s %v, was %v", c.Name, summarize(values), was)
		switch {
		case c.Sign*(values[n/4]-was.median) > was.medianTolerance(c), c.Sign*(values[n*2/3]-was.worst) > was.worstTolerance(c):
			changes = append(changes, "WORSE  "+change)
			worse = true
		case c.Sign*(was.median-values[n-1]) > summarize(values).medianTolerance(c):
			changes = append(changes, "better "+change)
		}
	}
	return changes, worse
}
