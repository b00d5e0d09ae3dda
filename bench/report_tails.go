package bench

import (
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"stampede/internal/text/printable"
	"stampede/internal/text/table"
	"stampede/internal/text/webpage"
)

// This file shows the tails of each host and size, and the verdict on an objective.

var tailPercentiles = []float64{50, 99, 99.9}

// tailTable is the tails of one run, with a row for each.
type tailTable struct {
	title  string
	rounds []*Result
	tails  []tail
	lossy  []int // hosts whose missed datagrams fail the objective
}

// tailTables yields a table for each run for which wanted is true in some round. It makes one at a time, because the
// histogram of each row takes 270 kB.
func tailTables(results []Result, wanted func(*Result) bool) iter.Seq[tailTable] {
	return func(yield func(tailTable) bool) {
		var lossy []int
		if loss := findLoss(results); loss.isSevere() {
			lossy = loss.receivers
		}
		for _, rounds := range groupBy(pointers(results), (*Result).subject) {
			if !slices.ContainsFunc(rounds, wanted) {
				continue
			}
			// The latency of a round that has not carried its rate only grows with its duration. But if no round has, it
			// still shows which host has fallen behind.
			shown := filter(rounds, (*Result).carried)
			if len(shown) == 0 && rounds[0].hasOwnTails() {
				shown = filter(rounds, func(r *Result) bool { return r.Wrong() == nil })
			}
			all := tails(shown)
			if all != nil && !yield(tailTable{title: rounds[0].title(), rounds: shown, tails: all, lossy: lossy}) {
				return
			}
		}
	}
}

// hasOwnTails reports whether the user has asked about the hosts or sizes of a run. A sweep has too many runs for that.
func (r *Result) hasOwnTails() bool {
	return r.P99BoundUS == 0 && (r.hasObjective() || r.Mix != "")
}

func (t *tailTable) about() string {
	text := "Deliveries at each host"
	if t.rounds[0].engine().service {
		text = "Answers at each host"
	}
	if t.rounds[0].Mix != "" {
		text += " and of each size"
	}
	if n := len(t.rounds); n > 1 {
		text += fmt.Sprintf(", in %d rounds together", n)
	}
	if uncertainty := clockUncertainty(t.rounds); uncertainty > 0 {
		text += ", ±" + span(uncertainty)
	}
	if slices.ContainsFunc(t.tails, func(own tail) bool { return own.applied }) {
		text += "; a replica without callers is timed until it applies a command"
	}
	if t.rounds[0].RateNotReached {
		text += "; the rate was not reached, so the times grow with --duration"
	}
	return text + `; "missed" is the share of the datagrams for which a host had to ask again`
}

var tailHead = []string{"", "p50", "p99", "p99.9", "longest", "timed", "missed"}

// rows returns the cells below tailHead. Those that miss the objective are shaded.
func (t *tailTable) rows() (rows [][]webpage.Cell) {
	missed := map[int]webpage.Cell{}
	for _, h := range datagramsOfHosts(t.rounds) {
		if h.Datagrams.Received > 0 {
			fails := slices.Contains(t.lossy, h.Host) && h.Datagrams.Missed >= minLost
			missed[h.Host] = judgedCell(percent(h.Datagrams.missedShare()), fails)
		}
	}
	bounds, uncertainty := t.rounds[0].Objective.bounds(), clockUncertainty(t.rounds)
	for _, own := range t.tails {
		cells := []webpage.Cell{{Text: own.name}}
		for _, percentile := range tailPercentiles {
			fails := slices.ContainsFunc(bounds, func(b bound) bool { return b.percentile == percentile && own.exceeds(b, uncertainty) })
			cells = append(cells, judgedCell(spanOrDash(own.at(percentile)), fails))
		}
		rest := []string{spanOrDash(float64(own.ns.Max()) / 1e3), grouped(float64(own.messages))}
		cells = append(cells, pageCells(rest)...)
		rows = append(rows, append(cells, missed[own.host]))
	}
	return rows
}

func judgedCell(text string, fails bool) webpage.Cell {
	if fails {
		return webpage.Cell{Text: text, Shade: verdictShade, Bad: true}
	}
	return webpage.Cell{Text: text}
}

func spanOrDash(us float64) string {
	if us == 0 {
		return "-"
	}
	return span(us)
}

func writeTails(w io.Writer, results []Result) {
	for t := range tailTables(results, (*Result).hasOwnTails) {
		var text table.Table
		for _, cells := range append([][]webpage.Cell{pageCells(tailHead)}, t.rows()...) {
			var words []any
			for _, c := range cells {
				words = append(words, c.Text)
			}
			text.Row(words...)
		}
		fmt.Fprintln(w)
		writeWrapped(w, "", t.title+". "+t.about()+":")
		fmt.Fprint(w, &text)
	}
}

// appendTails appends a section for the runs for which wanted is true, if there are any. Only those with an objective
// or a mix get a chart.
func appendTails(sections []webpage.Section, results []Result, wanted func(*Result) bool) []webpage.Section {
	s := webpage.Section{Title: "Each host and size"}
	for t := range tailTables(results, wanted) {
		s.Tables = append(s.Tables, webpage.Table{Title: t.title, Text: t.about() + ".", Head: tailHead, Rows: t.rows()})
		if t.rounds[0].hasOwnTails() {
			s.Charts = append(s.Charts, t.chart())
		}
	}
	if s.Tables == nil {
		return sections
	}
	return append(sections, s)
}

func (j judgement) write(w io.Writer) {
	if j.lines == nil {
		return
	}
	var text strings.Builder
	writeWrapped(&text, "", j.lines...)
	fmt.Fprintln(w)
	if j.failed {
		printable.Alarm(w, text.String())
	} else {
		io.WriteString(w, text.String())
	}
}
