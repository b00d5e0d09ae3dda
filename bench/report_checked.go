package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
)

// showsOrder reports whether a run has an order that can be seen, and so was checked.
func (r *Result) showsOrder() bool { return !r.engine().hidesOrder && !r.engine().baseline }

// describeCheck says what was checked, and in how many runs it held. It returns "" if it held in none. The terminal and
// the HTML report both show this text.
func describeCheck(results []Result) string {
	checked := filter(results, func(r Result) bool { return r.showsOrder() })
	if len(checked) == 0 {
		return describeArrival(results)
	}
	right := rightOnes(checked)
	if len(right) == 0 {
		return ""
	}
	runs := countRight(checked, results)
	switch {
	case len(checked) == len(results):
	case slices.ContainsFunc(results, func(r Result) bool { return r.Peer() }):
		runs += " whose order can be seen"
	default:
		runs += " of Stampede"
	}
	who, order, count := "each host", "in the same order", uint64(0)
	for _, r := range right {
		count += cmp.Or(r.applied, r.delivered())
		if r.crashed() {
			who = "each survivor"
		}
		if r.Guarantee == "fifo" || r.Guarantee == "unordered" {
			order = "in the order that their guarantee promises"
		}
	}
	if slices.ContainsFunc(right, func(r Result) bool { return r.handles() > 1 }) { // No handle sees two groups.
		order += " within each group"
	}
	verb, noun := "received", "messages"
	if !slices.ContainsFunc(right, func(r Result) bool { return !r.engine().service }) {
		verb, noun = "applied", "commands"
	}
	text := fmt.Sprintf("Checked in %s: %s %s the same %s %s %s. None is missing, and none came twice.",
		runs, who, verb, grouped(float64(count)), noun, order)
	if slices.ContainsFunc(right, func(r Result) bool { return r.Reads > 0 && r.hasGateway() }) {
		text += " No read of an outside client missed a command that it had seen answered."
	}
	// A replica has applied all commands that it has answered, so its own callers cannot notice that it lags.
	if slices.ContainsFunc(right, func(r Result) bool { return r.Reads > 0 && !r.hasGateway() }) {
		text += " Reads inside a replica were not checked against the commands of other replicas."
	}
	return text
}

// describeArrival returns the text of describeCheck if no run has an order to check. For runs of plain sockets, it can
// still say that all messages have arrived.
func describeArrival(results []Result) string {
	sockets := filter(results, func(r Result) bool { return r.engine().baseline })
	if len(rightOnes(sockets)) == 0 || slices.ContainsFunc(sockets, func(r Result) bool { return r.Unanswered > 0 }) {
		return ""
	}
	return fmt.Sprintf("Checked in %s of the sockets alone: all that was sent has arrived. They promise no order.", countRight(sockets, results))
}

func rightOnes(results []Result) []Result {
	return filter(results, func(r Result) bool { return r.Wrong() == nil })
}

// countRight says in words how many of the checked runs were right. At least one must be.
func countRight(checked, all []Result) string {
	switch right := len(rightOnes(checked)); {
	case len(all) == 1:
		return "this run"
	case len(checked) == 1:
		return "the one run"
	case right == len(checked):
		return fmt.Sprintf("all %d runs", right)
	default:
		return fmt.Sprintf("%d of %d runs", right, len(checked))
	}
}

func writeChecked(w io.Writer, results []Result) {
	if text := describeCheck(results); text != "" {
		fmt.Fprintln(w)
		writeWrapped(w, "", text)
	}
}
